/**
 * Defines machine layout 5, which adds the following to layout 4:
 *
 *   the CPU   under KVM tells the guest's kernel which vCPUs are not running, so that it does not spin on them
 *   NICs      have receive queues of 1,024 entries. A virtio NIC on a bridge has a queue for each boot CPU (buses.ts)
 *   disks     have at least four ports instead of two, for hot-plugging (node/vm/plugging.ts)
 */
import type { Accelerator, MachinePaths, QemuMachine } from '../machine.ts'
import { layoutFour } from './four.ts'

/**
 * The paravirtual features that are added to QEMU's defaults. KVM has them on every CPU since Linux 5.3, so they never
 * prevent a move. With them a vCPU sleeps while another vCPU holds a lock, leaves the TLB flush of a preempted vCPU to
 * KVM, and interrupts many vCPUs with one VM exit.
 */
const PARAVIRTUAL = ['kvm-pv-unhalt', 'kvm-pv-tlb-flush', 'kvm-pv-ipi', 'kvm-pv-sched-yield']

export const layoutFive = {
  cpu: (spec: QemuMachine['spec'], accelerator: Accelerator): string =>
    [layoutFour.cpu(spec), ...(accelerator === 'kvm' ? PARAVIRTUAL.map((each) => `+${each}`) : [])].join(','),

  // The queue size is set with `-global`, so that it also applies to hot-plugged NICs.
  devices: (machine: QemuMachine, paths: MachinePaths): string[] => [
    '-global',
    'virtio-net-device.rx_queue_size=1024',
    ...layoutFour.devices(machine, paths),
  ],
}
