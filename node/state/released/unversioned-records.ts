/**
 * Defines what the recovery of a log does with VM records and grants from below feature level OWNED_FACTS, which have
 * no version. It cannot tell which of the two is newer, so it only saves the host's disks. Released logs depend on
 * these results, so this file is frozen.
 */
import { TRANSITIONS } from '../../../protocols/features.ts'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import type { Grant } from '../../../storage/records.ts'
import { slotted } from '../../vm/disk-slots.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { UNKNOWN_REVISION } from '../disk-labels.ts'
import { placedIn } from '../fleets/fleet-vms.ts'
import { isUnheard } from '../recovery.ts'
import type { SiteState, SiteVm } from '../site.ts'
import { agreedSpec } from '../vm-spec.ts'

/**
 * Whether a recovered log takes the VMs' lists of disks from this host's grants, which it does until the host has
 * reported them all.
 */
export const takesDisksFrom = (state: SiteState, level: number, host: string): boolean =>
  level >= TRANSITIONS && isUnheard(state, host)

/**
 * Whether a VM's grant has other disks or volumes than the site's log. Following the log could then drop an attached
 * volume.
 */
export const hasOtherDisks = (grant: Grant, record: SiteVm): boolean => layoutOf(grant) !== layoutOf(record)

function layoutOf(vm: { readonly spec: string }): string {
  const { disks, removedDisks = [] } = specOf(vm)
  return JSON.stringify(
    [disks, removedDisks].map((each) => slotted({ disks: each }).map(({ slot, volume }) => [slot, volume])),
  )
}

/** Returns the spec of `vm` with the disks of `source`, or unchanged if the result would be too long to store. */
export function withDisksOf(source: Pick<SiteVm, 'spec'>, vm: Pick<SiteVm, 'spec'>): string {
  const { disks, removedDisks } = JSON.parse(source.spec) as Record<string, unknown>
  const spec = JSON.stringify({ ...agreedSpec(vm), disks, removedDisks })
  return Buffer.byteLength(spec) > SPEC_BYTES_MAX ? vm.spec : spec
}

/**
 * Marks the revision of the disks as unknown for each VM that is being checked after an update. A recovered log may
 * lack the rollback of that update, and the earlier disks would then pass the checks in place of the revision. A disk
 * update that the log still has is repeated by the VM's host.
 */
export function voidTrials(site: SiteState, level: number): void {
  if (level < TRANSITIONS) return
  for (const { member, vm } of Object.values(site.fleets ?? {}).flatMap((fleet) => placedIn(site, fleet))) {
    const isOnTrial = member.phase === 'checking' || member.phase === 'baking'
    if (isOnTrial && member.renewed === undefined && member.before !== undefined && vm.renewal === undefined)
      member.replaced ??= { isRestore: false, was: vm.spec, revision: UNKNOWN_REVISION }
  }
}
