/**
 * Adds to the planner's snapshot of a site the facts that are not in the specs: recorded load, earlier moves, and the
 * answer of the administrator's placement program.
 */
import { type Routine, suspend } from '../../base/routine.ts'
import { isMeasured, lengthOf, loadOf, type SiteLoad } from '../../observation/history/site-load.ts'
import type { Snapshot, SnapshotVm } from '../../placement/planner/snapshot.ts'
import { clip } from '../../placement/policy/advice.ts'
import { withPast } from '../../placement/policy/past-moves.ts'
import {
  applying,
  inputOf,
  type Opinion,
  opinionIn,
  type ProgramResult,
} from '../../placement/policy/program.ts'
import { runSearch } from './search.ts'
import type { Context } from './context.ts'

/**
 * The number of VMs that are processed between two yields. That takes a few ms if each VM gets a value for each of 256
 * hosts.
 */
const VMS_AT_ONCE = 64

export function* mapVms(
  snapshot: Snapshot,
  change: (vm: SnapshotVm) => SnapshotVm,
): Generator<void, Snapshot> {
  const vms: SnapshotVm[] = []
  for (const vm of snapshot.vms) if (vms.push(change(vm)) % VMS_AT_ONCE === 0) yield
  return { ...snapshot, vms }
}

/**
 * Adds the recorded load and the earlier moves to the planner's view of the site. A VM that should be off gets no load,
 * whatever it has used.
 * @param load Defaults to the load that this peer has read last.
 */
export function* withLoad(
  context: Context,
  snapshot: Snapshot,
  load: SiteLoad | undefined = context.balance.load,
): Generator<void, Snapshot> {
  const { agreement, ports } = context
  const site = agreement.site.state
  const nowMs = ports.clock.wallMs()
  const past = withPast(site, agreement.mesh.state, nowMs)
  if (load === undefined) return yield* mapVms(snapshot, past)
  const length = lengthOf(load)
  // A sleeping or hypothetical host has no load, so it is not marked as unmeasured.
  const hosts = snapshot.hosts.map((host) =>
    host.state === 'asleep' || !(host.id in site.hosts) || isMeasured(load, host.id, nowMs)
      ? host
      : { ...host, isUnmeasured: true },
  )
  return yield* mapVms({ ...snapshot, hosts, stepMs: load.stepMs }, (vm) => ({
    ...past(vm),
    load: loadOf(load, site.vms[vm.id]?.wanted === 'running' ? vm.id : '', length),
  }))
}

/**
 * Runs the administrator's placement program. Returns `undefined` if there is none or if it fails, and the default
 * placement then applies. Each new fault is recorded once in the journal.
 */
export function* askProgram(
  { balance, config, ports }: Context,
  snapshot: Snapshot,
): Routine<Opinion | undefined> {
  const { placementProgram } = ports
  if (placementProgram === undefined) return undefined
  const { peerName: peer, siteName } = config.identity
  const result = yield* suspend<ProgramResult>((resume) =>
    placementProgram(inputOf(siteName, snapshot), resume),
  )
  const opinion = 'fault' in result ? result.fault : opinionIn(result.output)
  const why = typeof opinion === 'string' ? clip(`placement.command of ${peer} has failed: ${opinion}`) : ''
  if (why !== '' && why !== balance.fault) ports.events.record('placement-program-failed', { peer, why })
  balance.fault = why
  return typeof opinion === 'string' ? undefined : opinion
}

export function* informed(context: Context, snapshot: Snapshot, load?: SiteLoad): Routine<Snapshot> {
  const loaded = yield* runSearch(withLoad(context, snapshot, load))
  const opinion = yield* askProgram(context, loaded)
  if (opinion === undefined) return loaded
  return yield* runSearch(mapVms(loaded, applying(opinion, loaded.hosts)))
}
