/**
 * The empty sockets for CPUs and memory that a machine has from layout 4 on. Pure.
 *
 * Invariant: they are the same before and after growth, so the destination of a live move builds the same machine.
 */
import type { VmSpec } from './spec.ts'
import { MEMORY_SLOTS } from '../../protocols/limits.ts'

type Spec = Pick<VmSpec, 'arch' | 'cpus' | 'machine' | 'memoryMiB' | 'pluggedCpus' | 'pluggedMiB' | 'runtime'>

/** A guest's kernel keeps memory for each socket, so there are steps. */
const CPU_SOCKETS = [16, 64]
/** Linux adds memory in sections of this size. */
const MODULE_MIB = 128
/** For empty slots Linux sets 64 MiB aside, which a smaller guest would miss. */
const GROWS_FROM_MIB = 512
/** Up to this size a guest needs only the 36 address bits that every host has (address-bits.ts). */
const SMALL_MIB = 20 * 1_024

const hasSockets = ({ arch, machine = 1, runtime }: Spec): boolean =>
  machine >= 4 && (arch ?? runtime) === undefined

export const cpusMax = (spec: Spec): number | undefined =>
  hasSockets(spec) ? CPU_SOCKETS.find((most) => spec.cpus <= most) : undefined

/** Returns the number of CPUs with which the guest booted. A spec records that only from layout 5 on. */
export const bootCpus = ({ cpus, pluggedCpus = 0 }: Spec): number => Math.max(1, cpus - pluggedCpus)

export const bootMemoryMiB = ({ memoryMiB, pluggedMiB = [] }: Spec): number =>
  pluggedMiB.reduce((rest, each) => rest - each, memoryMiB)

export function memoryMaxMiB(spec: Spec): number | undefined {
  const boot = bootMemoryMiB(spec)
  return hasSockets(spec) && boot >= GROWS_FROM_MIB ? Math.max(SMALL_MIB, 2 * boot) : undefined
}

/** Why the machine cannot get the CPUs and the memory of `next` while it runs. */
export function whyNoGrowth(running: Spec, next: Pick<Spec, 'cpus' | 'memoryMiB'>): string | undefined {
  const [cpus, moreMiB] = [cpusMax(running) ?? running.cpus, next.memoryMiB - running.memoryMiB]
  const mostMiB = memoryMaxMiB(running)
  if (next.cpus < running.cpus || moreMiB < 0) return 'CPUs and memory cannot be taken out'
  if (!hasSockets(running))
    return 'its machine has no empty sockets: VMs for x86-64 have them from `--machine 4` on'
  if (next.cpus > cpus) return `its machine has sockets for ${cpus} CPUs`
  if (moreMiB === 0) return undefined
  if (mostMiB === undefined)
    return `a guest that starts with less than ${GROWS_FROM_MIB} MiB has no slots for memory`
  if (next.memoryMiB > mostMiB) return `its machine takes up to ${mostMiB} MiB`
  if (running.pluggedMiB?.length === MEMORY_SLOTS) return `all ${MEMORY_SLOTS} slots for memory are taken`
  return moreMiB % MODULE_MIB === 0 ? undefined : `memory grows by multiples of ${MODULE_MIB} MiB`
}
