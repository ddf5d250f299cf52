/** What the planner aims at, and the defaults that a site's policy changes. */
import { CPU_OVERCOMMIT } from '../../state/capacity.ts'

/** In the order of their priority: no step gives up an earlier goal for a later one. */
export const GOALS = [
  /** New VMs, and those of draining and lost hosts, get a host. */
  'hosts',
  /** No VM breaks a hard rule. */
  'rules',
  /** The VMs of any one host fit on the others. */
  'spare',
  /** No host is short of CPU, memory or disk speed. */
  'load',
  /** Soft rules and scores. */
  'preferences',
  /** Hosts that are not needed sleep. */
  'power',
  /** Hosts have committed equal shares of their memory and CPUs. */
  'evenness',
] as const
export type Goal = (typeof GOALS)[number]

export type Policy = {
  readonly goals: readonly Goal[]
  /** No step takes away the room for a lost host, except one that gives a host to a VM that exists. `spare` in `goals` also makes room. */
  readonly keepsSpare: boolean
  /** Virtual CPUs for each core. */
  readonly overcommit: number
  /** Moves in one plan. Those of the goal `hosts` count, and are made all the same. */
  readonly movesMax: number
  /** Shares of a host's capacity. Load above the first is reported, above the second it is worth moves, above the third another host. */
  readonly noticeAbove: number
  readonly moveAbove: number
  readonly wakeAbove: number
  /** Load counts as lasting after this time. */
  readonly lastsMs: number
  /** How much recorded load a snapshot should have. */
  readonly windowMs: number
  /** What a host's disks can read and write in a second. */
  readonly diskBytesPerSecond: number
  /** After a move a VM stays for this long, unless it needs a host. */
  readonly restMs: number
  /** A host sleeps once the others would have sufficed for this long, and no host was woken meanwhile. */
  readonly sleepAfterMs: number
  /** Evenness: the imbalance at which to stop. Imbalance is the deviation of the hosts' memory shares plus that of their vCPUs per core. */
  readonly tolerance: number
  /** Evenness: if present, moves are made as long as each GiB lowers the imbalance by this much, whatever `tolerance` says. */
  readonly pricePerGiB?: number
}

const HOUR_MS = 3_600_000

export const DEFAULT_POLICY: Policy = {
  goals: ['hosts', 'rules', 'load', 'preferences'],
  keepsSpare: false,
  overcommit: CPU_OVERCOMMIT,
  movesMax: Infinity,
  noticeAbove: 0.7,
  moveAbove: 0.8,
  wakeAbove: 0.95,
  lastsMs: 10 * 60_000,
  windowMs: 24 * HOUR_MS,
  diskBytesPerSecond: 200e6,
  restMs: HOUR_MS,
  sleepAfterMs: 2 * HOUR_MS,
  tolerance: 0.1,
}
