/**
 * Defines machine layout 4, which adds the following to layout 3:
 *
 *   NICs             have only features that every kernel supports, so that a guest can move to an older host
 *   vmgenid          tells the guest that its disks were restored or copied
 *   empty sockets    take hot-plugged CPUs and memory (node/vm/growth.ts)
 *
 * Disks have a fixed number of queues, because the number of CPUs may grow.
 */
import { createHash } from 'node:crypto'
import { bootMemoryMiB, cpusMax, memoryMaxMiB } from '../../../vm/growth.ts'
import type { MachinePaths, QemuMachine } from '../machine.ts'
import { layoutThree } from './three.ts'
import { MEMORY_SLOTS } from '../../../../protocols/limits.ts'

type Spec = QemuMachine['spec']

/**
 * The device properties that this layout pins. They are set with `-global`, so that they also apply to hot-plugged
 * devices.
 */
const FIXED = [
  ...['queue_reset', 'guest_ufo', 'host_ufo'].map((feature) => `virtio-net-device.${feature}=off`),
  'virtio-blk-device.num-queues=4',
  'virtio-scsi-device.num_queues=4',
]

export const layoutFour = {
  cpu: (spec: Spec): string => layoutThree.cpu(spec),

  devices: (machine: QemuMachine, paths: MachinePaths): string[] =>
    [
      FIXED.map((each) => ['-global', each]),
      layoutThree.devices(machine, paths),
      machine.spec.arch === 'arm64' ? [] : ['-device', `vmgenid,id=generation,guid=${generationOf(machine)}`],
      (machine.spec.pluggedMiB ?? []).map((sizeMiB, at) => [
        ['-object', `memory-backend-ram,id=memory${at},size=${sizeMiB}M`],
        ['-device', `pc-dimm,id=dimm${at},memdev=memory${at},slot=${at}`],
      ]),
    ].flat(3),
}

/** The value of `-smp`, in any layout. */
export function processorsOf(spec: Spec): string {
  const most = cpusMax(spec)
  return `cpus=${spec.cpus}${most === undefined ? '' : `,maxcpus=${most},sockets=1,cores=${most},threads=1`}`
}

/** The value of `-m`, in any layout. */
export function memoryOf(spec: Spec): string {
  const most = memoryMaxMiB(spec)
  return `size=${bootMemoryMiB(spec)}M${most === undefined ? '' : `,slots=${MEMORY_SLOTS},maxmem=${most}M`}`
}

const generationOf = ({ restoredBy = '', vm }: QemuMachine): string =>
  createHash('sha256')
    .update(`generation ${vm} ${restoredBy}`)
    .digest('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5')
