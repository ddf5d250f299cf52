/**
 * The limits and the reservation of a container on its host's kernel. Pure, and without zod.
 *
 * Every release reads `cpus` and `memoryMiB` as whole numbers. So `cpus: 0.5`, `cpus: none` and `memory: none` are stored in
 * `cpuLimit` and `memoryLimit`, beside whole numbers that quotas count.
 */
import { type Run, sharesKernel } from '../runtimes.ts'

export const NO_LIMIT = 'none'
/** The memory that a new container reserves. It covers the supervisor, the storage daemon and a small program. */
export const RESERVED_MIB = 64

type Size = { readonly cpus: number; readonly memoryMiB: number }
type Limited = Run &
  Size & {
    readonly cpuLimit?: number | typeof NO_LIMIT | undefined
    readonly memoryLimit?: typeof NO_LIMIT | undefined
    readonly reserve?: Size | undefined
  }

/** Returns the most CPUs and memory that a workload may use. A limit that it does not have is undefined. */
export const limitsOf = ({ cpuLimit, cpus, memoryLimit, memoryMiB }: Limited) => ({
  cpus: cpuLimit === NO_LIMIT ? undefined : (cpuLimit ?? cpus),
  memoryMiB: memoryLimit === NO_LIMIT ? undefined : memoryMiB,
})

/** Whether the workload reserves less than it may use. */
export const sharesMemory = (spec: Limited): boolean => sharesKernel(spec) && spec.reserve !== undefined

/** Gives a new container the default reservation, unless its spec has one. */
export const withReserve = <S extends Limited>(spec: S): S =>
  sharesKernel(spec) ? { ...spec, reserve: spec.reserve ?? { cpus: 0, memoryMiB: RESERVED_MIB } } : spec

/** Converts the limits of a written spec to the stored keys. */
export function withStoredLimits(written: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const { cpus, memory } = written
  const stored = { ...written }
  if (cpus === NO_LIMIT) Object.assign(stored, { cpus: 1, cpuLimit: NO_LIMIT })
  if (typeof cpus === 'number' && cpus > 0 && !Number.isInteger(cpus))
    Object.assign(stored, { cpus: Math.ceil(cpus), cpuLimit: cpus })
  if (memory === NO_LIMIT) Object.assign(stored, { memory: RESERVED_MIB, memoryLimit: NO_LIMIT })
  return stored
}
