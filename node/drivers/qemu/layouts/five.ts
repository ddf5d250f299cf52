/**
 * Defines machine layout 5, which adds the following to layout 4:
 *
 *   the CPU   under KVM tells the guest's kernel which vCPUs are not running, so that it does not spin on them
 *   NICs      have receive queues of 1,024 entries. A virtio NIC on a bridge has a queue for each boot CPU (buses.ts)
 *   disks     have at least four ports instead of two, for hot-plugging (node/vm/plugging.ts)
 *   PCI       a guest with a PCI device of its host has the host's address bits, and a window for the device's BARs.
 *             Such a guest never moves live, so it may depend on its host
 */
import { WINDOW_GIB } from '../../../vm/address-bits.ts'
import type { Accelerator, MachinePaths, PciSpace, QemuMachine } from '../machine.ts'
import { layoutFour } from './four.ts'
import { cpuWith } from './three.ts'

/**
 * The paravirtual features that are added to QEMU's defaults. KVM has them on every CPU since Linux 5.3, so they never
 * prevent a move. With them a vCPU sleeps while another vCPU holds a lock, leaves the TLB flush of a preempted vCPU to
 * KVM, and interrupts many vCPUs with one VM exit.
 */
const PARAVIRTUAL = ['kvm-pv-unhalt', 'kvm-pv-tlb-flush', 'kvm-pv-ipi', 'kvm-pv-sched-yield']

export const layoutFive = {
  cpu: (spec: QemuMachine['spec'], accelerator: Accelerator, pci?: PciSpace): string =>
    [
      pci === undefined
        ? layoutFour.cpu(spec)
        : cpuWith(spec, (bits) => hostBits(Math.max(bits, pci.bitsMax), accelerator)),
      ...(accelerator === 'kvm' ? PARAVIRTUAL.map((each) => `+${each}`) : []),
    ].join(','),

  // The queue size is set with `-global`, so that it also applies to hot-plugged NICs.
  devices: (machine: QemuMachine, paths: MachinePaths): string[] => [
    '-global',
    'virtio-net-device.rx_queue_size=1024',
    ...layoutFour.devices(machine, paths),
    ...windowOf(paths),
  ],
}

/** The emulator has no limit of its own, so its guest gets all of `bitsMax`. */
const hostBits = (bitsMax: number, accelerator: Accelerator): string[] =>
  accelerator === 'kvm' ? ['host-phys-bits=on', `host-phys-bits-limit=${bitsMax}`] : [`phys-bits=${bitsMax}`]

/** Tells OVMF the size of the window for 64-bit BARs. SeaBIOS sizes that window by the BARs that it finds. */
const windowOf = ({ pci }: MachinePaths): string[] =>
  pci === undefined || pci.windowGiB <= WINDOW_GIB
    ? []
    : ['-fw_cfg', `name=opt/ovmf/X-PciMmio64Mb,string=${pci.windowGiB * 1_024}`]
