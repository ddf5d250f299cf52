/**
 * Records the VMs that drains moved off their hosts, for `peer drain --undo --move-back`. Unlike the plan of a drain,
 * an entry does not expire. It is valid while the VM is on the entry's host `at`. Every member applies this table when
 * a move is committed:
 *
 *   the move is                   the VM's entries
 *   a step of a drain             gain an entry for the drained host, and lose the destination's
 *   to a host that the VM left    lose that host's entry and all later entries
 *   a step of a policy            follow the VM
 *   any other move                are deleted, because an operator has chosen the VM's host
 */
import { PLACEMENT } from '../../protocols/features.ts'
import { SITE_VMS_MAX } from '../../protocols/limits.ts'
import type { SiteState, SiteVm } from './site.ts'

/**
 * Updates the list of hosts from which drains have moved a VM, when a move of the VM is committed. Call it while the
 * VM's record still has the old host and its `move`.
 */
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
  // This log does not learn what becomes of a VM at another site, so the list of drained VMs is bounded by dropping its
  // oldest entries.
  if (entries.length > 0) state.drained = entries.slice(-SITE_VMS_MAX)
  else delete state.drained
}
