/**
 * Defines the problems of volumes and new disks whose data no peer has.
 *
 * Invariant: no remedy gives up data while a host that may have the data is merely unreachable.
 */
import type { UnmadeDisk } from '../../../rpc/operations/vms.ts'
import type { VmView } from '../../../rpc/views.ts'
import { remedy } from './remedies.ts'
import { isLost, type Known, namesOf, placeOf, type Remedy, row, vmCommand, vmsThat } from './row.ts'
import type { Lost } from '../../volumes/views.ts'
import { missingImageOf } from '../../vms/unmade-disk.ts'

type Lacking = VmView & { readonly disk: UnmadeDisk }

export const mayLackData = (vm: VmView, { lostVolumes = [] }: Known): boolean =>
  !isLost(vm) && (missingImageOf(vm) !== undefined || lostVolumes.some(({ holderId }) => holderId === vm.id))

export const lostDiskOf = (vm: VmView, known: Known): UnmadeDisk | undefined =>
  mayLackData(vm, known) ? known.details?.get(vm.id)?.lostDisk : undefined

export const LOST_DATA = {
  'lost-disk-data': row<Lacking>({
    level: 'act',
    of: (known) =>
      known.vms.flatMap((vm) => {
        const disk = lostDiskOf(vm, known)
        return disk === undefined ? [] : { ...vm, disk }
      }),
    title: vmsThat('needs a disk whose data is lost', 'need disks whose data is lost'),
    text: ([{ disk, name }]) => {
      const what = disk.volume === undefined ? `disk ${disk.slot}` : `volume ${disk.volume}`
      const cause = disk.isHostRemoved
        ? `The host of ${what} was removed`
        : `No peer has the image of ${what}`
      return `${cause}. Without that data ${name} cannot start or fail over.`
    },
    ...remedy(forLostDisk),
  }),
  'lost-volume': row<Lost>({
    level: 'act',
    of: ({ details, lostVolumes = [] }) =>
      lostVolumes.filter(({ holderId = '' }) => details?.get(holderId)?.lostDisk === undefined),
    title: (all) => `${all.length === 1 ? 'Volume' : 'Volumes'} ${namesOf(all)} cannot be attached`,
    text: ([{ isFinal, name, why }]) =>
      `For ${name}, ${why}.${isFinal ? '' : ' It is free again when that host returns with its disks; godwit volume delete gives it up.'}`,
    ...remedy((volume: Lost) =>
      volume.isFinal && volume.holderId === undefined
        ? { next: ['godwit', 'volume', 'delete', placeOf(volume)], does: 'give it up' }
        : { next: ['godwit', 'volume', 'show', placeOf(volume)], does: 'see which host has it' },
    ),
  }),
}

function forLostDisk(vm: Lacking): Remedy {
  const { image, kind, slot, volume } = vm.disk
  if (kind === 'initial')
    return { next: vmCommand('delete', [vm]), does: 'give up the VM, if it has never run; its volumes stay' }
  if (kind === 'essential')
    return {
      next: ['godwit', 'image', 'locations', image],
      does: 'see what is left of the image; then import it again, or restore the VM',
    }
  const flags = volume === undefined ? ['--remove-disk', String(slot)] : ['--remove-volume', volume]
  return { next: vmCommand('set', [vm], ...flags), does: 'go on without it' }
}
