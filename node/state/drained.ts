/**
 * The VMs that drains took from their hosts, for `peer drain --undo --move-back`. Unlike the plan of a drain, an entry does not expire.
 * It holds while the VM is at its `at`. Every member applies this when a move is taken:
 *
 *   the move is            the VM's entries
 *   a step of a drain      get one more; that of the destination ends
 *   to a host that it left end from that host's on
 *   a step of a policy     follow the VM
 *   any other              end: an operator has chosen its place
 */
import { PLACEMENT } from '../../protocols/features.ts'
import { SITE_VMS_MAX } from '../../protocols/limits.ts'
import type { SiteState, SiteVm } from './site.ts'

/** Call it while the VM still has its old host and its mark. */
export function noteDeparture(state: SiteState, { host, id, move, name }: SiteVm, level: number): void {
  if (level < PLACEMENT || move === undefined) return
  const plan = Object.values(state.plans ?? {}).find(({ steps }) => steps.some(({ job }) => job === move.m))
  const all = state.drained ?? []
  const left = all.filter(({ at, vm }) => vm === id && at === host).map(({ from }) => from)
  const homes = (): string[] => {
    if (plan?.drains === host) return [...left.filter((each) => each !== move.host), host]
    if (left.includes(move.host)) return left.slice(0, left.indexOf(move.host))
    return plan === undefined || plan.kind === 'move-batch' ? [] : left
  }
  const entries = [
    ...all.filter(({ vm }) => vm !== id),
    ...homes().map((from) => ({ vm: id, name, from, at: move.host })),
  ]
  // This log does not learn what becomes of a VM at another site, so the oldest entries make room.
  if (entries.length > 0) state.drained = entries.slice(-SITE_VMS_MAX)
  else delete state.drained
}
