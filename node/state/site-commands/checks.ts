/**
 * The checks and refusals that a site's commands share. The group stores these refusals, so their bytes must not
 * change.
 */
import type { Epoch } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { failed, type Outcome } from '../../../protocols/outcome.ts'
import type { Words } from '../../../protocols/wording/phrases.ts'
import type { SiteState, SiteVm } from '../site.ts'

export const noVm = (vm: VmId): Outcome<never> => failed({ code: 'NOT_FOUND', what: 'vm', name: vm })

export const busy = (vm: SiteVm): Outcome<never> =>
  failed({ code: 'BUSY', vm: vm.name, by: { say: 'move', m: vm.move?.m ?? '' } })

export const beingDeleted = (vm: SiteVm, wanted: Words): Outcome<never> =>
  failed({ code: 'ILLEGAL_STATE', vm: vm.name, state: { say: 'being-deleted' }, wanted })

export const staleEpoch = (vm: SiteVm, expected: Epoch): Outcome<never> =>
  failed({
    code: 'STALE',
    what: { say: 'epoch-of', name: vm.name },
    expected: expected.join('.'),
    found: vm.epoch.join('.'),
  })

export const hasEpoch = (vm: Pick<SiteVm, 'epoch'>, epoch: Epoch): boolean =>
  vm.epoch.every((part, at) => part === epoch[at])

export function nameTaken(state: SiteState, vm: VmId, name: string): Failure | undefined {
  const taken = (other: { name: string; id?: string; vm?: string }): boolean =>
    other.name === name && (other.id ?? other.vm) !== vm
  return Object.values(state.vms).some(taken) || Object.values(state.reservations).some(taken)
    ? { code: 'NAME_TAKEN', what: 'vm', name }
    : undefined
}

export const full = (state: SiteState): Failure | undefined =>
  Object.keys(state.vms).length + Object.keys(state.reservations).length >= SITE_VMS_MAX
    ? { code: 'RATE_LIMITED', what: { say: 'vms-of-site' }, retryAfterMs: 0 }
    : undefined

/** Refuses a command because `what` has changed since its proposer read it. */
export const stale = (what: string): Outcome<never> =>
  failed({ code: 'STALE', what, expected: 'unchanged', found: 'changed' })
