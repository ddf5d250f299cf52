/**
 * Machine layout 5: layout 4, and
 *
 *   the CPU   under KVM tells the guest's kernel which of its CPUs are not running, so that it does not spin while it waits for one
 *   cards     have 1,024 entries to receive. A virtio card on a bridge has a queue for each CPU that the guest booted with (buses.ts)
 */
import type { Accelerator, MachinePaths, QemuMachine } from '../machine.ts'
import { layoutFour } from './four.ts'

/**
 * What KVM has on every CPU since Linux 5.3, beyond the features that QEMU gives by default. So these hinder no move. A CPU of the guest
 * sleeps while another one holds a lock, leaves the TLB of a CPU that is not running to KVM, and interrupts many CPUs with one exit.
 */
const PARAVIRTUAL = ['kvm-pv-unhalt', 'kvm-pv-tlb-flush', 'kvm-pv-ipi', 'kvm-pv-sched-yield']

export const layoutFive = {
  cpu: (spec: QemuMachine['spec'], accelerator: Accelerator): string =>
    [layoutFour.cpu(spec), ...(accelerator === 'kvm' ? PARAVIRTUAL.map((each) => `+${each}`) : [])].join(','),

  // The setting is a global of QEMU, so it also holds for cards that are plugged in later.
  devices: (machine: QemuMachine, paths: MachinePaths): string[] => [
    '-global',
    'virtio-net-device.rx_queue_size=1024',
    ...layoutFour.devices(machine, paths),
  ],
}
