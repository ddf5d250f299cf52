/**
 * Checks that a revision does not harm the disks that an earlier revision has given a site. Any change is refused that
 * would lose the data of a disk without `replace`.
 */
import type { Mistake } from '../../../base/config/yaml.ts'
import type { RenderedRevision } from './revision.ts'
import { diskIn, slotted } from '../../../vm/disk-slots.ts'
import { isContainer } from '../../../vm/runtimes.ts'

type Disks = Pick<RenderedRevision, 'replace' | 'spec'>

export function harmToDisks(before: Disks, after: Disks): Mistake | undefined {
  const fixed = (['runtime', 'arch'] as const).find((key) => before.spec[key] !== after.spec[key])
  if (fixed !== undefined) return { path: ['vm', fixed], why: 'cannot be changed: that needs another fleet' }
  if (before.spec.isolation === 'vm' && after.spec.isolation !== 'vm')
    return {
      path: ['vm', 'isolation'],
      why: 'has to stay vm: a host does not mount what another kernel has written',
    }
  for (const { slot, ...old } of slotted(before.spec)) {
    const disk = diskIn(after.spec, slot)
    if (disk === undefined)
      return {
        path: ['vm', 'disks'],
        why: `the VMs have ${before.spec.disks.length} disks, and apply removes none`,
      }
    const refuse = (key: string, why: string): Mistake => ({ path: ['vm', 'disks', slot, key], why })
    if ((disk.media ?? 'disk') !== (old.media ?? 'disk'))
      return refuse('media', 'cannot be changed: a new disk goes to the end of the list')
    // A container's CD-ROM holds only its kernel, so it may change freely.
    if (isContainer(after.spec) && disk.media === 'cdrom') continue
    if (disk.volume !== old.volume)
      return refuse('volume', 'cannot be changed: a new volume goes to the end of the list')
    if (before.replace.includes(slot) && after.replace.includes(slot)) continue
    const kept = "a disk that has been without `replace: true` holds the sites' data"
    if (after.replace.includes(slot))
      return refuse(
        'replace',
        `${kept}, which an update would discard. A new disk goes to the end of the list; another system disk needs another fleet`,
      )
    if (disk.image !== old.image)
      return refuse(
        'image',
        `${kept}, so it cannot get another image${old.image === undefined ? '' : ` than ${old.image}`}`,
      )
    if ((disk.sizeMiB ?? 0) < (old.sizeMiB ?? 0))
      return refuse('sizeMiB', `${kept}, so it cannot shrink from ${old.sizeMiB} MiB`)
  }
  return undefined
}
