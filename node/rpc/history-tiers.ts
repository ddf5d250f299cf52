/**
 * The tables of the load history: what is measured of this host and each of its VMs, and how long it is kept at each
 * resolution.
 */

/** The measures, in the order of the values on disk. Add new measures at the end. Unknown values are NaN. */
export const MEASURES = [
  /** The busy share of the host's or VM's CPUs. For a VM it exceeds 1 when QEMU's own work adds to the guest's. */
  'cpu',
  /** The used share of the host's or VM's memory. */
  'memory',
  /** The share of CPU time in which a VM waited for a CPU of its host, or a host waited for its own hypervisor. */
  'steal',
  /** Disk and network traffic are in bytes per second. */
  'diskRead',
  'diskWritten',
  'received',
  'sent',
  /** The bytes in use on the file system of the data folder. Only the host has this measure. */
  'diskUsed',
] as const

export type Measure = (typeof MEASURES)[number]
/** One value for each measure of the load history, in the order of MEASURES. */
export type Values = ArrayLike<number>

/** The thing that is measured: `host`, or the id of a VM. */
export type Subject = string
export const HOST: Subject = 'host'

export type Tier = {
  readonly name: string
  /** The time that one value of the load history covers. */
  readonly stepMs: number
  /** The time that one block, a record on disk, covers. */
  readonly blockMs: number
  /** The number of the newest blocks (records on disk) of load history that are kept at this resolution. */
  readonly blocks: number
}

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

/**
 * The resolutions (tiers) of the load history. Each tier holds the means of the tier before it. A stored block of
 * values ends no later than the next tier's value that it belongs to.
 */
export const TIERS = [
  { name: 'fine', stepMs: 10_000, blockMs: MINUTE, blocks: 1_440 },
  { name: 'middle', stepMs: 5 * MINUTE, blockMs: HOUR, blocks: 30 * 24 },
  { name: 'coarse', stepMs: HOUR, blockMs: DAY, blocks: 2 * 366 },
] as const satisfies readonly Tier[]

/** Returns how far back in time a tier (one resolution of the load history) reaches. */
export const reachMs = ({ blockMs, blocks }: Tier): number => blockMs * blocks
export const floorTo = (ms: number, stepMs: number): number => Math.floor(ms / stepMs) * stepMs
