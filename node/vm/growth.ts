/**
 * Computes the empty sockets for hot-plugged CPUs and memory that a machine has from layout 4 on. Pure.
 *
 * Invariant: the sockets are the same before and after growth, so the destination of a live move builds the same
 * machine.
 */
import type { VmSpec } from './spec/spec.ts'
import { MEMORY_SLOTS } from '../../protocols/limits.ts'
import { many } from '../../protocols/wording/plural.ts'

type Spec = Pick<
  VmSpec,
  'arch' | 'cpus' | 'machine' | 'memoryMiB' | 'mounts' | 'pluggedCpus' | 'pluggedMiB' | 'runtime'
>

/**
 * The possible numbers of CPU sockets. A guest's kernel reserves memory for each socket, so a guest gets the smallest
 * number that fits.
 */
const CPU_SOCKETS = [16, 64]
/** Linux adds memory in sections of this size. */
const MODULE_MIB = 128
/**
 * The least boot memory with which a guest gets memory slots. Linux reserves 64 MiB for empty slots, which a smaller
 * guest cannot spare.
 */
const GROWS_FROM_MIB = 512
/** Up to this size a guest needs only the 36 address bits that every host has (address-bits.ts). */
const SMALL_MIB = 20 * 1_024

const hasSockets = ({ arch, machine = 1, runtime }: Spec): boolean =>
  machine >= 4 && (arch ?? runtime) === undefined

export const cpusMax = (spec: Spec): number | undefined =>
  hasSockets(spec) ? CPU_SOCKETS.find((most) => spec.cpus <= most) : undefined

/**
 * Returns the number of CPUs with which the guest booted. A spec records that only from version 5 of the machine's
 * hardware layout on.
 */
export const bootCpus = ({ cpus, pluggedCpus = 0 }: Spec): number => Math.max(1, cpus - pluggedCpus)

export const bootMemoryMiB = ({ memoryMiB, pluggedMiB = [] }: Spec): number =>
  pluggedMiB.reduce((rest, each) => rest - each, memoryMiB)

export function memoryMaxMiB(spec: Spec): number | undefined {
  const boot = bootMemoryMiB(spec)
  return hasSockets(spec) && boot >= GROWS_FROM_MIB ? Math.max(SMALL_MIB, 2 * boot) : undefined
}

/** Returns why the running machine cannot get the CPUs and the memory of `next`, or undefined if it can. */
export function whyNoGrowth(running: Spec, next: Pick<Spec, 'cpus' | 'memoryMiB'>): string | undefined {
  const cpus = cpusMax(running) ?? running.cpus
  const moreMiB = next.memoryMiB - running.memoryMiB
  const mostMiB = memoryMaxMiB(running)
  if (next.cpus < running.cpus || moreMiB < 0) return 'CPUs and memory cannot be taken out'
  if (!hasSockets(running))
    return 'its machine has no empty sockets: VMs for x86-64 have them from `--machine 4` on'
  if (next.cpus > cpus) return `its machine has sockets for ${many(cpus, 'CPU')}`
  if (moreMiB === 0) return undefined
  if (running.mounts !== undefined) return 'virtiofs cannot reach memory that is plugged in'
  if (mostMiB === undefined)
    return `a guest that starts with less than ${GROWS_FROM_MIB} MiB has no slots for memory`
  if (next.memoryMiB > mostMiB) return `its machine takes up to ${mostMiB} MiB`
  if (running.pluggedMiB?.length === MEMORY_SLOTS) return `all ${MEMORY_SLOTS} slots for memory are taken`
  return moreMiB % MODULE_MIB === 0 ? undefined : `memory grows by multiples of ${MODULE_MIB} MiB`
}
