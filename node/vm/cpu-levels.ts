/**
 * CPU models that name a level of the x86-64 psABI instead of one vendor's processor, so that hosts of both vendors can
 * provide them. They exist from machine layout 3 on. Never change the features of a level: its guests would find
 * another CPU.
 */

/** The CPU model of a stored spec without `cpuModel`. From machine layout 2 on it stands for x86-64-v2. */
export const BASE_MODEL = 'qemu64'
/** The CPU level of new VMs. Nearly all hosts since 2011 support it. */
export const DEFAULT_LEVEL = 'x86-64-v2-aes'
export const LEVELS_SINCE_LAYOUT = 3

export const needsLayout = (level: string): string =>
  `${level} needs machine layout ${LEVELS_SINCE_LAYOUT}: add --machine ${LEVELS_SINCE_LAYOUT}`

const V2 = ['ssse3', 'sse4.1', 'sse4.2', 'popcnt', 'cx16', 'lahf-lm']
/** AES-GCM needs the carry-less multiplication as well. */
const AES = [...V2, 'aes', 'pclmulqdq']
const V3 = [...AES, 'avx', 'avx2', 'bmi1', 'bmi2', 'f16c', 'fma', 'abm', 'movbe', 'xsave']
const V4 = [...V3, 'avx512f', 'avx512bw', 'avx512cd', 'avx512dq', 'avx512vl']

/** The CPU features that each x86-64 level has beyond QEMU's model `qemu64`, by their names in QEMU. */
export const CPU_LEVELS: ReadonlyMap<string, readonly string[]> = new Map([
  ['x86-64-v2', V2],
  [DEFAULT_LEVEL, AES],
  ['x86-64-v3', V3],
  ['x86-64-v4', V4],
])

/**
 * Returns the CPU levels that a host supports.
 * @param has Whether the host has a feature.
 */
export const levelsWith = (has: (feature: string) => boolean): string[] =>
  [...CPU_LEVELS].flatMap(([level, features]) => (features.every(has) ? [level] : []))

/** The most CPU features that one message lists. Two generations of CPUs differ in dozens. */
const LISTED_MAX = 8

export const listFeatures = (features: readonly string[]): string =>
  features.slice(0, LISTED_MAX).join(', ') +
  (features.length > LISTED_MAX ? ` and ${features.length - LISTED_MAX} more` : '')
