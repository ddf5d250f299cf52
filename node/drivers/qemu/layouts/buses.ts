/**
 * Builds the devices of disks, CD-ROM drives and NICs from layout 2 on, by bus and model. Each device exists only where
 * a spec needs it:
 *
 *   the port of a disk   virtio-blk, or a virtio-scsi controller with that one disk
 *   00:0a to 00:0c       SATA controllers: six slots each, and the cloud-init seed after the last slot
 *   00:0a on arm64       a virtio-scsi controller with the CD-ROM drives
 *   00:10 to 00:17       e1000e NICs, which need the I/O space that the root ports for NICs lack
 */
import { DISKS_MAX } from '../../../../protocols/limits.ts'
import { type SlottedDisk, slotted } from '../../../vm/disk-slots.ts'
import { busOf, modelOf } from '../../../vm/hardware.ts'
import { bootCpus } from '../../../vm/growth.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { CARD_QUEUES_MAX } from '../../network/taps.ts'
import type { MachinePaths } from '../machine.ts'
import { cardOptions, ON_ERROR } from './parts.ts'

const SATA_PORTS = 6
const FIRST_SLOT = { controllers: 0x0a, cards: 0x10 }

const atRoot = (slot: number): string => `bus=pcie.0,addr=${slot.toString(16)}`
const controllerOf = (slot: number): number => Math.floor(slot / SATA_PORTS)
const sataPort = (slot: number): string => `bus=sata${controllerOf(slot)}.${slot % SATA_PORTS}`
const isOnSata = (spec: VmSpec, disk: VmSpec['disks'][number]): boolean =>
  disk.media !== 'cdrom' && busOf(spec, disk) === 'sata'

/**
 * Returns whether the cloud-init seed goes into a SATA CD-ROM drive. A guest with Windows or SATA disks may lack a
 * virtio driver, and cloudbase-init looks for a CD-ROM.
 */
const hasSataSeed = (spec: VmSpec): boolean =>
  spec.os === 'windows' || spec.disks.some((disk) => isOnSata(spec, disk))

/** Returns the QEMU arguments for the SATA and SCSI controllers that several drives share. */
export function controllers(spec: VmSpec, { cloudInit }: MachinePaths): string[] {
  if (spec.arch === 'arm64')
    return spec.disks.some(({ media }) => media === 'cdrom')
      ? ['-device', `virtio-scsi-pci,id=discs,${atRoot(FIRST_SLOT.controllers)}`]
      : []
  const slots = slotted(spec).flatMap((disk) => (isOnSata(spec, disk) ? disk.slot : []))
  if (cloudInit !== undefined && hasSataSeed(spec)) slots.push(DISKS_MAX)
  return [...new Set(slots.map(controllerOf))].flatMap((at) => [
    '-device',
    `ich9-ahci,id=sata${at},${atRoot(FIRST_SLOT.controllers + at)}`,
  ])
}

/**
 * Returns the QEMU arguments for a disk's device. A disk has the same id on every bus, by which pairing/link-nodes.ts
 * finds it.
 *
 * No disk gets an I/O thread, on any bus. Such a thread counts a request as done before it signals the request's
 * interrupt, which it puts off to the end of a batch (`defer_call`). A pause waits only for the requests, and then
 * closes the descriptor of the interrupt, under KVM as under TCG. The guest then waits for its disk for ever
 * (test/drills/moves/pauses.test.ts). QEMU 10.0 does that, and the code of 11.1 is the same. QEMU 7.2 signals in time, but
 * aborts when an NBD client leaves such a disk.
 */
export function diskDevice(spec: VmSpec, disk: SlottedDisk, drive: string): string[] {
  const { slot } = disk
  const id = `id=virtio-disk${slot}`
  const rest = `serial=disk${slot},${drive},${ON_ERROR}`
  const devices = {
    virtio: [`virtio-blk-pci,${id},bus=disk-port${slot},${rest}`],
    scsi: [`virtio-scsi-pci,id=scsi${slot},bus=disk-port${slot}`, `scsi-hd,${id},bus=scsi${slot}.0,${rest}`],
    sata: [`ide-hd,${id},${sataPort(slot)},${rest}`],
  }
  return devices[busOf(spec, disk)].flatMap((device) => ['-device', device])
}

export const discDevice = ({ arch }: VmSpec, at: number, drive: string): string[] => [
  '-device',
  arch === 'arm64'
    ? `scsi-cd,id=cd${at},bus=discs.0,scsi-id=${at},${drive}`
    : `ide-cd,id=cd${at},bus=ide.${at},${drive}`,
]

export const seedDevice = (spec: VmSpec): string =>
  hasSataSeed(spec)
    ? `ide-cd,id=sata-cidata,${sataPort(DISKS_MAX)},drive=cidata`
    : 'virtio-blk-pci,id=virtio-cidata,bus=seed-port,drive=cidata'

/**
 * Returns the number of queue pairs that the layout gives a NIC. Hot-plugged CPUs add no queues, because a live move
 * must build the same NIC. A user-mode NIC has only one queue. So does a NIC on a Godwit network, whose tap buffers
 * packets during a move's downtime (../network-taps.pl).
 */
export function queuesOf(spec: VmSpec, nic: VmSpec['nics'][number]): number {
  const hasQueues = (spec.machine ?? 1) >= 5 && nic.kind === 'bridge' && modelOf(spec, nic) === 'virtio'
  return hasQueues ? Math.min(bootCpus(spec), CARD_QUEUES_MAX) : 1
}

export function cardDevice(spec: VmSpec, nic: VmSpec['nics'][number], index: number, mac: string): string {
  // UEFI has its own driver for booting from a virtio NIC. Other NICs need QEMU's ROM for that.
  const needsRom = spec.firmware === 'bios' || modelOf(spec, nic) === 'e1000e'
  const hasRom = index === 0 && spec.bootedFrom === 'network' && needsRom
  const rest = `netdev=net${index},mac=${mac}${hasRom ? '' : ',romfile='}`
  return modelOf(spec, nic) === 'e1000e'
    ? `e1000e,id=nic${index},${atRoot(FIRST_SLOT.cards + index)},${rest}`
    : `virtio-net-pci,id=nic${index},bus=nic-port${index},${rest}${cardOptions(nic)}`
}
