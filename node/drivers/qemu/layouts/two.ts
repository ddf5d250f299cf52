/**
 * Defines machine layout 2. A device has the same PCI address however many other devices there are, so a guest finds
 * its disks and network cards under the same names after any change:
 *
 *   00:01    screen                            00:05.0   port of the cloud-init seed
 *   00:02    port of network card 0 to 7       00:06     serial channels: the guest agent
 *   00:03    port of disk 0 to 7               00:07     balloon: free memory goes back to the host
 *   00:04    port of disk 8 to 15              00:08     random numbers
 *   00:1f.2  disc drives (built into q35)      00:09     pointer of the screen
 *   00:0d    USB for a tablet or keyboard      others    buses.ts
 *
 * The firmware and the guest spend about 40 ms on each PCIe root port under TCG. So a machine has only the ports that
 * it uses, and a few more for hot-plugging. Guests name a NIC by its bus number, which counts the ports before it. So
 * the ports for NICs come first, and each kind of port is filled in order.
 */
import { DISKS_MAX, NICS_MAX } from '../../../../protocols/limits.ts'
import { macOf } from '../../../vm/mac.ts'
import { cidataBlock, diskBlock, escaped, firmwareBlocks, INPUT_USB, netdev } from './parts.ts'
import type { MachinePaths, QemuMachine } from '../machine.ts'
import { slotted } from '../../../vm/disk-slots.ts'
import { diskPortsMin, NIC_PORTS_MIN } from '../../../vm/plugging.ts'
import { cardDevice, controllers, discDevice, diskDevice, queuesOf, seedDevice } from './buses.ts'

/**
 * The CPU model `qemu64` with the features of x86-64-v2. RHEL 9 and other systems require them, and hosts have had them
 * since 2009.
 */
const V2 = 'qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+cx16,+lahf-lm'

/** The number of functions in one PCI slot. */
const FUNCTIONS = 8
const SLOT = { cards: 2, disks: 3, seed: 5 }

export const layoutTwo = {
  /** Returns the value of `-cpu`. In this layout the default model `qemu64` means x86-64-v2. */
  cpu: ({ cpuModel }: Spec): string => (cpuModel === 'qemu64' ? V2 : cpuModel),

  devices(machine: QemuMachine, paths: MachinePaths): string[] {
    const { spec, vm } = machine
    const boots = bootOrder(spec)
    const once = bootsOnce(machine)
    const disks = slotted(spec)
    const drives = machine.disks.flatMap((disk, index) => {
      const position = disks.findIndex(({ slot }) => slot === index)
      const own = disks[position]
      // An unused disk slot gets a block node without a device, so that captures and moves find each disk under its
      // number.
      if (own === undefined) return diskBlock(disk, index)
      // Index 0 is left to the kernel of a direct boot, or to the device that the guest boots from once.
      const usual = boots.indexOf(position) + (paths.linux || once ? 1 : 0)
      const boot = `bootindex=${once?.usual === usual ? 0 : usual}`
      const drive = own.ejected ? boot : `drive=disk${index},${boot}`
      const device =
        own.media === 'cdrom'
          ? discDevice(spec, discsBefore(spec, position), drive)
          : diskDevice(spec, own, drive)
      return [...diskBlock(disk, index), ...device]
    })
    const cards = spec.nics.flatMap((nic, index) => {
      const queues = paths.taps?.hasQueues === true ? queuesOf(spec, nic) : 1
      const device = cardDevice(spec, nic, index, nic.mac ?? macOf(vm, index)) + (queues > 1 ? ',mq=on' : '')
      const boot = once?.id === `nic${index}` ? ',bootindex=0' : ''
      return [...netdev(nic, index, paths, spec.machine, queues), '-device', device + boot]
    })
    return [
      ...ports(machine, paths),
      ...builtIn(spec, paths).flat(),
      ...controllers(spec, paths),
      ...firmwareBlocks(paths),
      ...drives,
      ...seed(spec, paths),
      ...cards,
    ]
  },
}

/**
 * The screen and keyboard of an arm64 guest. VGA does not work under KVM on arm64. The machine has no built-in
 * keyboard, and its firmware supports only USB keyboards.
 */
const ARM64_SCREEN = [
  'virtio-gpu-pci,id=screen,bus=pcie.0,addr=1',
  INPUT_USB,
  'usb-kbd,id=keyboard,bus=input-usb.0',
].flatMap((device) => ['-device', device])

/** Returns the QEMU arguments for the devices that every machine has. */
const builtIn = ({ arch }: Spec, { agent, screen }: MachinePaths): string[][] => [
  arch === 'arm64' ? ARM64_SCREEN : ['-device', 'VGA,id=screen,bus=pcie.0,addr=1'],
  ['-vnc', `unix:${escaped(screen)}`],
  ['-chardev', `socket,id=agent0,path=${escaped(agent)},server=on,wait=off`],
  ['-device', 'virtio-serial-pci,id=serials,bus=pcie.0,addr=6'],
  ['-device', 'virtserialport,bus=serials.0,nr=1,chardev=agent0,name=org.qemu.guest_agent.0'],
  ['-device', 'virtio-balloon-pci,id=balloon,bus=pcie.0,addr=7,free-page-reporting=on'],
  ['-object', 'rng-random,id=random0,filename=/dev/urandom'],
  ['-device', 'virtio-rng-pci,id=random,bus=pcie.0,addr=8,rng=random0'],
  ['-device', 'virtio-tablet-pci,id=pointer,bus=pcie.0,addr=9'],
]

function ports({ disks, spec }: QemuMachine, { cloudInit }: MachinePaths): string[] {
  const port = (id: string, number: number, slot: number, place: number): string[] => {
    const address = `addr=${(slot + Math.floor(place / FUNCTIONS)).toString(16)}.${place % FUNCTIONS}`
    const first = place % FUNCTIONS === 0 ? ',multifunction=on' : ''
    // A root port reserves no I/O space. Its devices need none, and there is too little for so many bridges.
    const numbers = `chassis=${number},slot=${number},io-reserve=0`
    return ['-device', `pcie-root-port,id=${id},bus=pcie.0,${address}${first},${numbers}`]
  }
  const cards = Math.max(NIC_PORTS_MIN, spec.nics.length)
  const drives = Math.max(diskPortsMin(spec), disks.length, spec.disks.length)
  return [
    ...Array.from({ length: cards }, (_, at) => port(`nic-port${at}`, 1 + DISKS_MAX + at, SLOT.cards, at)),
    ...Array.from({ length: drives }, (_, at) => port(`disk-port${at}`, 1 + at, SLOT.disks, at)),
    cloudInit === undefined ? [] : port('seed-port', 1 + DISKS_MAX + NICS_MAX, SLOT.seed, 0),
  ].flat()
}

const seed = (spec: Spec, { cloudInit }: MachinePaths): string[] =>
  cloudInit === undefined ? [] : [...cidataBlock(cloudInit), '-device', seedDevice(spec)]

type Spec = QemuMachine['spec']

/**
 * Returns the indexes of the disks in boot order. A blank disk does not boot, so the guest falls through to the
 * installer's CD-ROM.
 */
function bootOrder({ boot, disks }: Spec): number[] {
  const of = (wanted: 'disk' | 'cdrom'): number[] =>
    disks.flatMap(({ media = 'disk' }, index) => (media === wanted ? [index] : []))
  return boot === 'cdrom' ? [...of('cdrom'), ...of('disk')] : [...of('disk'), ...of('cdrom')]
}

/** Returns the device that the guest boots from once, with the boot index that it gets when the firmware has begun. */
export function bootsOnce({ bootOnce, spec }: QemuMachine): { id: string; usual: number } | undefined {
  if (bootOnce === 'network') return { id: 'nic0', usual: -1 }
  const position = spec.disks.findIndex(({ ejected, media }) => media === 'cdrom' && !ejected)
  if (bootOnce === undefined || position < 0) return undefined
  return { id: `cd${discsBefore(spec, position)}`, usual: bootOrder(spec).indexOf(position) + 1 }
}

const discsBefore = ({ disks }: Spec, index: number): number =>
  disks.slice(0, index).filter(({ media }) => media === 'cdrom').length
