/**
 * Defines machine layout 1. Each device gets the next free PCI address, so an added disk shifts the NICs after it. VMs
 * created before layout 2 keep this layout until `vm set --machine latest`. It has no screen, no guest agent and no
 * CD-ROM drive.
 */
import { macOf } from '../../../vm/mac.ts'
import { cardOptions, cidataBlock, diskBlock, firmwareBlocks, netdev, ON_ERROR } from './parts.ts'
import type { MachinePaths, QemuMachine } from '../machine.ts'

export const layoutOne = {
  cpu: ({ cpuModel }: QemuMachine['spec']): string => cpuModel,

  devices({ disks, spec, vm }: QemuMachine, paths: MachinePaths): string[] {
    const drives = disks.flatMap((disk, index) => {
      const device = `virtio-blk-pci,id=virtio-disk${index},drive=disk${index}${index === 0 ? ',bootindex=0' : ''},${ON_ERROR}`
      return [...diskBlock(disk, index), '-device', device]
    })
    const seed = ['-device', 'virtio-blk-pci,id=virtio-cidata,drive=cidata']
    const cards = spec.nics.flatMap((nic, index) => {
      const mac = nic.mac ?? macOf(vm, index)
      // The NIC has no boot ROM, because guests boot from disk, and a ROM must have the same size on both hosts of a
      // move.
      const device = `virtio-net-pci,id=nic${index},netdev=net${index},mac=${mac},romfile=${cardOptions(nic)}`
      return [...netdev(nic, index, paths), '-device', device]
    })
    const { cloudInit } = paths
    return [
      ...firmwareBlocks(paths),
      ...drives,
      ...(cloudInit === undefined ? [] : [...cidataBlock(cloudInit), ...seed]),
      ...cards,
    ]
  },
}
