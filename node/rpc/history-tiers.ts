/** What is measured of this host and of each VM on it, and for how long at which resolution. Tables only. */

/** The order is that of the values on disk: new ones go to the end. Unknown values are NaN. */
export const MEASURES = [
  /** Share of its CPUs that is busy; above 1 when QEMU works besides the guest. */
  'cpu',
  /** Share of its memory that is used. */
  'memory',
  /** Share of its CPUs' time for which it waited for a CPU of the host; of a host, for its own hypervisor. */
  'steal',
  /** Bytes per second. */
  'diskRead',
  'diskWritten',
  'received',
  'sent',
  /** Bytes in use on the file system of the data folder; of the host only. */
  'diskUsed',
] as const

export type Measure = (typeof MEASURES)[number]
/** In the order of MEASURES. */
export type Values = ArrayLike<number>

/** `host`, or the id of a VM. */
export type Subject = string
export const HOST: Subject = 'host'

export type Tier = {
  readonly name: string
  /** Time that one value covers. */
  readonly stepMs: number
  /** Time that one record on disk covers. */
  readonly blockMs: number
  /** Records that are kept: the newest ones. */
  readonly blocks: number
}

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

/** Each is the mean of the one before it. A block ends where a value of the next tier ends, or before. */
export const TIERS = [
  { name: 'fine', stepMs: 10_000, blockMs: MINUTE, blocks: 1_440 },
  { name: 'middle', stepMs: 5 * MINUTE, blockMs: HOUR, blocks: 30 * 24 },
  { name: 'coarse', stepMs: HOUR, blockMs: DAY, blocks: 2 * 366 },
] as const satisfies readonly Tier[]

/** How far back a tier reaches. */
export const reachMs = ({ blockMs, blocks }: Tier): number => blockMs * blocks
export const floorTo = (ms: number, stepMs: number): number => Math.floor(ms / stepMs) * stepMs
