/**
 * Reads the recorded load from the hosts of this site, and from no other peer. A repeated read asks each host only for
 * its two newest values.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import {
  addHost,
  addVm,
  carriedOver,
  LOAD_MEASURES,
  type SiteLoad,
  timeAt,
  unreadFrom,
} from '../../observation/history/site-load.ts'
import { floorTo, HOST, TIERS } from '../../rpc/history-tiers.ts'
import { isWitness } from '../../state/site.ts'
import { agreedSpec } from '../../state/vm-spec.ts'
import { ask } from '../../toolkit/ask.ts'
import { canAsk } from '../../toolkit/lookup.ts'
import { runSearch } from './search.ts'
import type { Context } from './context.ts'

/** The time after the end of a step of the load history by which all hosts have recorded that step. */
export const RECORDED_MS = 2_000
/** The limit for the number of VMs times the number of values in one answer, which keeps it below 400 KB. */
const ANSWER_VALUES_MAX = 12_000
/** The allowance in an answer for VMs that have left a host, whose history the host still has. */
const FORMER_VMS = 128
/**
 * The number of hosts that are asked at once. It is small, because all their answers may have to be processed in one
 * turn of the event loop.
 */
const HOSTS_AT_ONCE = 4

/** Returns the hosts of this site, without its witnesses. */
export const hostsOfSite = ({ agreement }: Context): PeerId[] =>
  Object.values(agreement.site.state.hosts).flatMap((host) => (isWitness(host) ? [] : host.id))

export const reachedHosts = (context: Context): PeerId[] =>
  hostsOfSite(context).filter((id) => canAsk(context, id))

/** Returns the load of the site's hosts and VMs, or `undefined` on a peer that keeps no history, as in the simulator. */
export function* readLoad(
  context: Context,
  stepMs: number,
  spanMs: number,
  known: SiteLoad | undefined,
): Routine<SiteLoad | undefined> {
  const { agreement, ports } = context
  if (ports.loadHistory === undefined) return undefined
  const { hosts, vms } = agreement.site.state
  const stretch = {
    endMs: floorTo(ports.clock.wallMs() - RECORDED_MS, stepMs),
    stepMs,
    points: Math.ceil(spanMs / stepMs),
  }
  const placed = Map.groupBy(Object.values(vms), ({ host }) => host)
  const load = yield* runSearch(carriedOver(known, stretch, (id) => id in vms || id in hosts))
  const read = (host: PeerId): Routine => readHost(context, load, host, placed.get(host)?.length ?? 0)
  yield* parallel(reachedHosts(context), read, HOSTS_AT_ONCE)
  return load
}

/** Adds the host's values to `load`, page by page, until it fails to answer. */
function* readHost(context: Context, load: SiteLoad, host: PeerId, vmCount: number): Routine {
  const pointsMax = Math.ceil(ANSWER_VALUES_MAX / (FORMER_VMS + vmCount))
  for (let from = unreadFrom(load, host); from < load.points; from += pointsMax) {
    const until = Math.min(load.points, from + pointsMax)
    const endMs = Math.max(0, timeAt(load, until) + aheadMs(context, host))
    const question = { endMs, stepMs: load.stepMs, points: until - from, measures: LOAD_MEASURES }
    const outcome = yield* attempt(ask(context, host, 'history.read', question))
    if (!outcome.ok) return
    addHost(load, host, from, until, outcome.value.series[HOST])
    for (const [id, series] of Object.entries(outcome.value.series)) {
      const vm = context.agreement.site.state.vms[id]
      if (vm?.id === id) addVm(load, id, agreedSpec(vm), from, series)
    }
  }
}

/**
 * Returns how far a host's clock is ahead, because each host records its load by its own clock. The offset is rounded
 * down to whole readings, so that the newest requested reading exists.
 */
function aheadMs({ observation, ports }: Context, host: PeerId): number {
  const seen = observation.sample(host)
  if (seen?.sample.wallMs === undefined) return 0
  return floorTo(seen.sample.wallMs + seen.ageMs - ports.clock.wallMs() + RECORDED_MS, TIERS[0].stepMs)
}
