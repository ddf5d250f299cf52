/**
 * The commands for a site's fleets (../site-fleets.ts). A VM and its member record in the fleet change in the same
 * entry.
 */
import { FLEETS, LAST_COPIES } from '../../../protocols/features.ts'
import { name, vmId } from '../../../protocols/ids.ts'
import { FLEETS_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { renewal } from '../../../protocols/renewal.ts'
import { boolean, type Of, optional, record } from '../../../protocols/shape.ts'
import { noRoom } from '../capacity.ts'
import { type At, siteRow } from '../commands.ts'
import { missingDependency } from '../dependencies.ts'
import { VOTER } from '../proposers.ts'
import { fleetAt, fleetVersion, head, member } from '../site-fleets.ts'
import { agreedMs, type SiteState, type SiteVm } from '../site.ts'
import { specText, wanted } from '../vm-spec.ts'
import { busy, noVm } from './checks.ts'
import { overQuota } from '../quotas.ts'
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
      const changed = step.change && changeVm(state, step.change, at)
      if (changed?.ok === false) return changed
      const last = fleet.members.find(({ index }) => index === step.member?.index)
      if (last?.phase !== step.member?.phase || last?.has.digest !== step.member?.has.digest)
        delete step.member?.failingMs
      const others = fleet.members.filter(({ index }) => index !== step.member?.index)
      ;(state.fleets ??= {})[step.name] = {
        name: step.name,
        version: step.version + 1,
        head: step.head ?? fleet.head,
        members: others.concat(step.member ?? []).sort((a, b) => a.index - b.index),
      }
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

function changeVm(
  state: SiteState,
  { id, seen, spec, ...next }: VmChange,
  { level, nowMs }: At,
): Outcome<undefined> {
  const vm = state.vms[id]
  if (vm === undefined || vm.deleting) return noVm(id)
  if (vm.move !== undefined) return busy(vm)
  if (vm.spec !== seen.spec || vm.wanted !== seen.wanted || (vm.askedMs ?? 0) !== seen.askedMs)
    return stale(vm.name)
  if (spec !== undefined) {
    const missing = missingDependency(state, { spec }, vm)
    if (missing !== undefined) return noVm(missing)
    const refused = whyNotHeld(state, id, { spec }) ?? whyNoFit(state, { ...vm, spec }, level)
    if (refused !== undefined) return failed(refused)
    keepDevices(state, vm, { spec })
    vm.spec = spec
  }
  if (next.wanted !== undefined)
    Object.assign(vm, { wanted: next.wanted, kill: next.kill ?? false, wantedMs: nowMs })
  if (next.renewal === undefined) delete vm.renewal
  else vm.renewal = next.renewal
  return ok(undefined)
}

export function whyNoFit(state: SiteState, vm: SiteVm, level = FLEETS): Failure | undefined {
  const { [vm.id]: _, ...vms } = state.vms
  return noRoom({ ...state, vms }, vm.host, vm) ?? overQuota(state, vm, level)
}

const stale = (what: string): Outcome<never> =>
  failed({ code: 'STALE', what, expected: 'unchanged', found: 'changed' })
