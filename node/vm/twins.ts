/**
 * Twins: VMs whose guests are the same machine, with the same MAC addresses and instance id. A fork, and a VM that
 * comes back from a backup, is a twin of its original.
 *
 * Twins share a part of their ids. So every list, point and backup identifies twins, even if it comes from another mesh
 * or an older peer.
 *
 *   site-TTTTTTTTTT MMMMMMMMMM RRRRRR    the time of creation; 50 random bits of the machine; 30 random bits of the VM
 */
import type { VmId } from '../../protocols/ids.ts'
import { msOfUlid } from '../base/ulid.ts'

const TIME_START = 9
const MACHINE_START = 19
const MACHINE_END = 29

/** Returns the part of a VM's id that the VM shares with its twins, and with no other VM. */
export const machineOf = (vm: VmId): string => vm.slice(MACHINE_START, MACHINE_END)

export const isSameMachine = (one: VmId, other: VmId): boolean => machineOf(one) === machineOf(other)

export const createdMsOf = (vm: VmId): number => msOfUlid(vm.slice(TIME_START))

export const isCreatedAfter = (one: VmId, other: VmId): boolean =>
  one.slice(TIME_START, MACHINE_START) > other.slice(TIME_START, MACHINE_START)

type Named = { readonly id: VmId; readonly name: string }

/** Whether `vm` stands for a VM that its site has lost: it is that VM, a twin of it, or a later VM with its name. */
export const standsFor = (vm: Named, lost: Named): boolean =>
  isSameMachine(vm.id, lost.id) || (vm.name === lost.name && isCreatedAfter(vm.id, lost.id))

/** Turns a new id into that of a twin of `original`, which is a VM with the same machine identity. */
export const twinId = (fresh: VmId, original: VmId): VmId =>
  fresh.slice(0, MACHINE_START) + machineOf(original) + fresh.slice(MACHINE_END)
