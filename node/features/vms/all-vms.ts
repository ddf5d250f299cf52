/**
 * `vm list`, with the VMs that gossip leaves out: a sample names some of a host's VMs and a digest some of a site's (protocols/limits.ts), and
 * the others are asked for when an operator lists VMs.
 *
 *   this peer ──vm.page of: host──▶ each host of this site whose sample is cut
 *             ──vm.page of: site──▶ a peer of each other site whose digest is cut, which asks its hosts first
 *
 * An answer is used for MORE_MS. Then the next list uses it once more, and asks again; without one the list waits for up to WAIT_MS.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { PEERS_KEPT_MAX, SITE_VMS_MAX, STALE_MS } from '../../../protocols/limits.ts'
import { ok } from '../../../protocols/outcome.ts'
import { all, Tasks } from '../../base/tasks.ts'
import { peersOfSite } from '../../state/mesh.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { reportedVm, type ReportedVm } from '../../rpc/views.ts'
import { showVms, vmViewer } from './list.ts'
import { withFreshReplicas } from '../../toolkit/old/fresh-load.ts'
import { suspending } from '../../toolkit/old/bridge.ts'

/** As long as a sample counts: an answer of 1,000 VMs has 300 KB. */
const MORE_MS = 10_000
/** Two round trips over a slow link, and a page at 5 Mbit/s. */
const WAIT_MS = 2_000
/** For the hosts of the site that is asked. */
const HOSTS_WAIT_MS = 1_000
/** Half of what an answer may have: names and reasons may need escapes. */
const PAGE_LENGTH_MAX = 200 * 1024

type Source = { readonly id: string; readonly of: 'host' | 'site'; readonly peer: PeerId }
/** In progress, by source, with what waits for each. */
const asking = new WeakMap<object, Map<string, (() => void)[]>>()

export const VM_LIST = {
  'vm.list'(context, { params, done }) {
    // names-file.ts calls it every few seconds, without parameters.
    if (!params.whole) return done(ok(showVms(context)))
    withAllVmsCb(context, () => withFreshReplicas(context, () => done(ok(showVms(context)))))
  },

  /** For another peer: VMs of this host, or of this site, in the order of their ids. */
  'vm.page'(context, { params: { of, after }, done }) {
    const answer = (): void => {
      const { agreement, config } = context
      const listed = Object.values(agreement.site.state.vms)
        .filter(({ id, host }) => id > after && (of === 'site' || host === config.identity.peer))
        .toSorted((a, b) => (a.id < b.id ? -1 : 1))
      const view = vmViewer(context)
      const vms: ReportedVm[] = []
      let length = 0
      for (const vm of listed) {
        const reported = reportedVm.parse(view(vm))
        // Released peers refuse a page with a state that they do not know.
        if (reported.state === 'asleep') reported.state = 'paused'
        length += JSON.stringify(reported).length
        if (length > PAGE_LENGTH_MAX) break
        vms.push(reported)
      }
      done(ok({ vms, more: vms.length < listed.length }))
    }
    if (of === 'host') answer()
    else withSources(context, cutHosts(context), HOSTS_WAIT_MS, answer)
  },
} satisfies HandlersCb

/** Calls `run` once `showVms` has the VMs that gossip leaves out; at once if there are none. */
export function withAllVmsCb(context: Context, run: () => void): void {
  withSources(context, [...cutHosts(context), ...cutSites(context)], WAIT_MS, run)
}

function cutHosts({ agreement, config, observation }: Context): Source[] {
  const { peer: self, site } = config.identity
  return peersOfSite(agreement.mesh.state, site).flatMap((id) => {
    const sample = id === self ? undefined : observation.sample(id)?.sample
    return sample !== undefined && sample.vmsTotal > sample.vms.length ? [{ id, of: 'host', peer: id }] : []
  })
}

/** The leader of the site's group, which published the digest, has the samples of all hosts. */
function cutSites({ agreement, config, observation }: Context): Source[] {
  return Object.keys(agreement.mesh.state.sites).flatMap((id) => {
    const digest = id === config.identity.site ? undefined : observation.digest(id)?.digest
    if (digest === undefined || digest.vmsTotal <= digest.vms.length) return []
    const peers = [digest.author, ...peersOfSite(agreement.mesh.state, id)]
    const peer = peers.find((each) => observation.liveness.reaches(each))
    return peer === undefined ? [] : [{ id, of: 'site', peer }]
  })
}

/** Calls `run` once the answers of all sources are here, or after `waitMs`. */
function withSources(context: Context, sources: readonly Source[], waitMs: number, run: () => void): void {
  const { observation, ports } = context
  const ageOf = ({ id }: Source): number => observation.moreVms(id)?.ageMs ?? Infinity
  const due = sources.filter((source) => ageOf(source) > MORE_MS).slice(0, PEERS_KEPT_MAX)
  const awaited = due.filter((source) => ageOf(source) > STALE_MS)
  const tasks = new Tasks(ports.clock)
  const finish = tasks.guard(() => {
    tasks.stop()
    run()
  })
  tasks.after(waitMs, finish)
  for (const source of due) if (!awaited.includes(source)) ask(context, source, () => {})
  all(awaited, (source, done) => ask(context, source, done), finish)
}

function ask(context: Context, source: Source, done: () => void): void {
  const running = asking.get(context.observation) ?? new Map<string, (() => void)[]>()
  asking.set(context.observation, running)
  const waiting = running.get(source.id)
  if (waiting !== undefined) return void waiting.push(done)
  running.set(source.id, [done])
  const vms: ReportedVm[] = []
  const end = (isWhole: boolean): void => {
    // Without a whole answer, an earlier one is more than this one.
    if (isWhole) context.observation.addMoreVms(source.id, vms)
    const ended = running.get(source.id) ?? []
    running.delete(source.id)
    for (const each of ended) each()
  }
  const page = (after: string): void =>
    context.rpc.call(source.peer, 'vm.page', { of: source.of, after }, (outcome) => {
      if (!outcome.ok) return end(false)
      vms.push(...outcome.value.vms)
      const last = outcome.value.vms.at(-1)
      if (!outcome.value.more || last === undefined || vms.length >= SITE_VMS_MAX) return end(true)
      page(last.id)
    })
  page('')
}

export const withAllVms = suspending<[Context], void>(withAllVmsCb)
