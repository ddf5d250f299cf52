/**
 * The commands for a site's fleets (../fleets/site-fleets.ts). A VM and its member record in the fleet change in the same
 * entry.
 */
import { isDeepStrictEqual } from 'node:util'
import { epoch } from '../../../protocols/epoch.ts'
import { HOMELABS, FLEETS, LAST_COPIES, OWNED_FACTS } from '../../../protocols/features.ts'
import { revisionNumber } from '../../../protocols/fleets.ts'
import { name, vmId } from '../../../protocols/ids.ts'
import { FLEETS_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { renewal } from '../../../protocols/renewal.ts'
import { boolean, type Of, optional, record, text } from '../../../protocols/shape.ts'
import { noRoom } from '../capacity.ts'
import { type At, siteRow } from '../commands.ts'
import { missingDependency } from '../dependencies.ts'
import { HOST, VOTER } from '../access/proposers.ts'
import {
  fleetAt,
  fleetOfVm,
  fleetVersion,
  head,
  member,
  membershipIn,
  withMember,
} from '../fleets/site-fleets.ts'
import { agreedMs, type SiteState, type SiteVm } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { specText, wanted } from '../vm-spec.ts'
import { busy, hasEpoch, noVm, stale } from './checks.ts'
import { overQuota } from '../access/quotas.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { whyNotHeld } from '../volumes.ts'
import { keepDevices } from '../devices.ts'

/**
 * A fleet's change of a VM. It is refused unless the VM still matches `seen`, which the leader has read. Afterwards the
 * VM has this `renewal` (disk update), or none.
 */
const vmChange = record({
  id: vmId,
  seen: record({ spec: specText, wanted, askedMs: agreedMs }),
  spec: optional(specText),
  wanted: optional(wanted),
  kill: optional(boolean),
  renewal: optional(renewal),
})
export type VmChange = Of<typeof vmChange>

export const FLEET_ENTRIES = {
  'fleet-entry': siteRow({
    name,
    version: fleetVersion,
    head: optional(head),
    member: optional(member),
    change: optional(vmChange),
  })({
    level: FLEETS,
    by: VOTER,
    uncommitted: 'applied',
    apply(state, step, at) {
      const fleet = fleetAt(state, step.name)
      const isFull = fleet.version === 0 && Object.keys(state.fleets ?? {}).length >= FLEETS_MAX
      if (fleet.version !== step.version || isFull) return stale(step.name)
      const vm = state.vms[step.member?.vm ?? step.change?.id ?? '']
      const before = vm && membershipIn(state, vm.id)
      const changed = step.change && changeVm(state, step.change, at)
      if (changed?.ok === false) return changed
      const last = fleet.members.find(({ index }) => index === step.member?.index)
      if (last?.phase !== step.member?.phase || last?.has.digest !== step.member?.has.digest)
        delete step.member?.failingMs
      ;(state.fleets ??= {})[step.name] = {
        name: step.name,
        version: step.version + 1,
        head: step.head ?? fleet.head,
        members: withMember(fleet, step.member),
      }
      if (vm === undefined || at.level < OWNED_FACTS) return ok(undefined)
      const own = fleetAt(state, step.name).members.find((each) => each.vm === vm.id)
      if (own !== undefined && vm.renewal !== undefined) own.renewed = vm.renewal.id
      changeRecord(
        state,
        vm,
        { hasNewMembership: !isDeepStrictEqual(before, membershipIn(state, vm.id)) },
        at,
      )
      return ok(undefined)
    },
  }),

  /**
   * The VM's host reports the label of system disks that do not come from the disk update (renewal) `expected`. The
   * site's leader then compares that label with the fleet revision that it wants.
   */
  'disk-label': siteRow({
    vm: vmId,
    epoch,
    expected: text(26, 0),
    renewal: text(26, 0),
    revision: revisionNumber,
  })({
    level: OWNED_FACTS,
    by: HOST,
    uncommitted: 'dropped',
    apply(state, report, at) {
      const vm = state.vms[report.vm]
      const fleet = fleetOfVm(state, report.vm)
      const own = fleet?.members.find((each) => each.vm === report.vm)
      if (!vm || !fleet || own?.renewed !== report.expected || !hasEpoch(vm, report.epoch))
        return stale(vm?.name ?? report.vm)
      fleet.version++
      own.renewed = report.renewal
      own.replaced = {
        isRestore: false,
        was: vm.spec,
        revision: { number: report.revision, userDataDigest: '' },
      }
      changeRecord(state, vm, { hasNewMembership: true }, at)
      return ok(undefined)
    },
  }),

  /** Deletes the site's record of a fleet that the mesh has deleted, and of which the site has no VM. */
  'fleet-forget': siteRow({ name, version: fleetVersion })({
    level: LAST_COPIES,
    by: VOTER,
    uncommitted: 'applied',
    apply(state, command) {
      if (fleetAt(state, command.name).version !== command.version) return stale(command.name)
      delete state.fleets?.[command.name]
      return ok(undefined)
    },
  }),
}

function changeVm(state: SiteState, { id, seen, spec, ...next }: VmChange, at: At): Outcome<undefined> {
  const vm = state.vms[id]
  if (vm === undefined || vm.deleting) return noVm(id)
  if (vm.move !== undefined) return busy(vm)
  if (vm.spec !== seen.spec || vm.wanted !== seen.wanted || (vm.askedMs ?? 0) !== seen.askedMs)
    return stale(vm.name)
  if (spec !== undefined) {
    const missing = missingDependency(state, { spec }, vm)
    if (missing !== undefined) return noVm(missing)
    const refused = whyNotHeld(state, id, { spec }) ?? whyNoFit(state, { ...vm, spec }, at.level)
    if (refused !== undefined) return failed(refused)
    keepDevices(state, vm, { spec })
  }
  if (next.wanted !== undefined) Object.assign(vm, { kill: next.kill ?? false, wantedMs: at.nowMs })
  changeRecord(
    state,
    vm,
    { spec: spec ?? vm.spec, renewal: next.renewal, ...(next.wanted && { wanted: next.wanted }) },
    at,
  )
  return ok(undefined)
}

export function whyNoFit(state: SiteState, vm: SiteVm, level = HOMELABS): Failure | undefined {
  const { [vm.id]: _, ...vms } = state.vms
  return noRoom({ ...state, vms }, vm.host, vm, level) ?? overQuota(state, vm, level)
}
