/**
 * Computes the spec with which a VM restarts from its synchronous copy. The point from which the copy was made says
 * which volume and image each of its disks is. The VM's spec may be ahead of that, by changes that wait for a start or
 * that the copy has missed.
 *
 * Invariant: no volume gets a blank disk in place of its data, or the data of another volume.
 */
import type { DiskState } from '../../../../protocols/disk-state.ts'
import type { Routine } from '../../../base/routine.ts'
import type { Copy } from '../../../drivers/pairing.ts'
import { imagesToStart } from '../../../placement/start-needs.ts'
import { pairOf } from '../../../state/pair-status.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import { recordNamed } from '../../../state/volumes.ts'
import { changesFor, diskIn, plainly, slotted, type SlottedDisk } from '../../../vm/disk-slots.ts'
import { IMAGE_SLOT } from '../../../vm/runtimes.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'

export type Take = { readonly record: SiteVm; readonly copy: Copy; readonly force: boolean }

/**
 * Returns the spec to use after a takeover, or undefined if the VM keeps its spec. A pending disk change is dropped if
 * only the lost host has its images, because the VM could not start.
 */
export function* findTakenSpec(
  site: SiteState,
  take: Take,
  obtain: (images: DiskState) => Routine<boolean>,
): Routine<string | undefined> {
  if (hasMissedChange(site, take)) return withDisksOfCopy(take)
  const images = imagesToStart(take.record, take.copy.point.disks)
  const areHere = images.length === 0 || (yield* obtain(images))
  return areHere ? undefined : withDisksOfCopy(take)
}

function hasMissedChange(site: SiteState, { copy, force, record }: Take): boolean {
  const spec = specOf(record)
  const pair = pairOf(record)
  const isInSync = pair?.copy === copy.id && pair.state !== 'behind'
  const waiting = [...changesFor(copy.point.disks, spec), ...(record.renewal?.disks ?? [])]
  const detached = slotted({ disks: spec.removedDisks ?? [] }).filter(({ volume }) => volume !== undefined)
  return [...slotted(spec), ...detached].some((disk) => {
    const copied = diskIn(specOf(copy.point), disk.slot)
    if (copied !== undefined) {
      const isReplaced = waiting.some(({ image, slot }) => slot === disk.slot && image !== undefined)
      return copied.volume !== disk.volume || (copied.image !== disk.image && !isReplaced)
    }
    if (disk.volume === undefined) return !isInSync && disk.media !== 'cdrom'
    // In a forced takeover there was no lease, so the VM's host may have created and filled the disk, whatever the log
    // says about the copy.
    return force && recordNamed(site, disk.volume) === undefined
  })
}

/**
 * Returns the VM's present spec with the disks that its synchronous copy has. The other hardware is not rolled back: a
 * copy outlasts restarts, so the recovery point from which it was made may be much older than its data.
 */
function withDisksOfCopy({ copy, record }: Take): string {
  const { removedDisks: removed = [], ...present } = specOf(record)
  const copied = specOf(copy.point)
  const disks: SlottedDisk[] = []
  const removedDisks = (copied.removedDisks ?? []).map(({ volume: _volume, ...gap }) => gap)
  for (const { mountable, ...disk } of slotted(copied)) {
    const kept = diskIn(present, disk.slot)
    const gone = diskIn({ disks: removed }, disk.slot)
    if (kept && kept.volume === disk.volume && kept.image === disk.image) disks.push(kept)
    else if (gone && disk.volume !== undefined && (gone.volume ?? disk.volume) === disk.volume)
      removedDisks.push(gone)
    // With `isolation: vm` the disk loses `mountable`, because the guest's kernel may have written to it since the
    // copy's recovery point (node/vm/mountable.ts).
    else disks.push({ ...disk, ...(mountable && present.isolation !== 'vm' && { mountable }) })
  }
  if (disks.length === 0) return writeSpec({ ...present, disks: copied.disks })
  const hasOtherImage = diskIn(present, IMAGE_SLOT)?.image !== diskIn(copied, IMAGE_SLOT)?.image
  return writeSpec({
    ...present,
    ...(hasOtherImage && copied.container && { container: copied.container }),
    ...(removedDisks.length > 0 ? { disks, removedDisks } : { disks: plainly(disks) }),
  })
}
