/**
 * Names the QEMU program and the machine type for each guest architecture. Only guests of the host's own architecture
 * can run under KVM.
 */
import { machine } from 'node:os'
import type { Arch } from '../../vm/hardware.ts'
import { programsOf } from '../common/tools.ts'

export const SYSTEMS = {
  'x86-64': { program: 'qemu-system-x86_64', machine: 'pc-q35-7.2' },
  arm64: { program: 'qemu-system-aarch64', machine: 'virt-7.2' },
} as const

export const installedArchs = (): Arch[] =>
  (['x86-64', 'arm64'] as const).filter((arch) => programsOf(SYSTEMS[arch].program).length > 0)

/**
 * Returns the architecture whose QEMU this host probes and requires. An arm64 host that has only the QEMU for x86-64
 * emulates all of its guests.
 */
export const mainArch = (): Arch =>
  machine() === 'aarch64' && installedArchs().join() !== 'x86-64' ? 'arm64' : 'x86-64'

export const mainProgram = (): (typeof SYSTEMS)[Arch]['program'] => SYSTEMS[mainArch()].program

export const archOfMachine = (type: string | undefined): Arch =>
  type === SYSTEMS.arm64.machine ? 'arm64' : 'x86-64'
