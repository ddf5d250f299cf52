/** The planner's goals and settings, with the defaults that a site's policy can change. */
import { CPU_OVERCOMMIT } from '../../state/capacity.ts'

/**
 * The placement planner's goals in the order of their priority. No planned step gives up an earlier goal for a later
 * goal.
 */
export const GOALS = [
  /** New VMs, and those of draining and lost hosts, get a host. */
  'hosts',
  /** No VM breaks a hard rule. */
  'rules',
  /** The VMs of any one host fit on the other hosts. */
  'spare',
  /** No host is short of CPU, memory or disk speed. */
  'load',
  /** VMs are on the hosts that their soft rules and scores prefer. */
  'preferences',
  /** Hosts that are not needed sleep. */
  'power',
  /** The goal that all hosts have committed equal shares of their memory and CPUs to VMs. */
  'evenness',
] as const
export type Goal = (typeof GOALS)[number]

export type Policy = {
  readonly goals: readonly Goal[]
  /**
   * Whether steps must preserve the spare capacity for the loss of a host. Only a step that finds a host for an
   * existing VM may use it. `spare` in `goals` also creates that capacity.
   */
  readonly keepsSpare: boolean
  /** The number of virtual CPUs allowed for each core. */
  readonly overcommit: number
  /**
   * The most moves in one plan. Moves for the planner's goal `hosts`, which finds a host for new VMs and for those of
   * draining and lost hosts, count towards the limit, but are made even beyond it.
   */
  readonly movesMax: number
  /**
   * Three thresholds, as shares of a host's capacity. Load above `noticeAbove` is reported, load above `moveAbove`
   * justifies moves, and load above `wakeAbove` justifies waking a host.
   */
  readonly noticeAbove: number
  readonly moveAbove: number
  readonly wakeAbove: number
  /** Load counts as sustained once it has lasted this long. */
  readonly lastsMs: number
  /** The length of the load history that the planner's snapshot of the site should contain. */
  readonly windowMs: number
  /** The bytes that a host's disks can read and write in a second. */
  readonly diskBytesPerSecond: number
  /** The cooldown after a move. A VM stays on its host for this long, unless it needs a new host. */
  readonly restMs: number
  /** A host sleeps once the other hosts would have sufficed for this long, and no host was woken meanwhile. */
  readonly sleepAfterMs: number
  /**
   * The imbalance at which the goal `evenness` stops. Imbalance is the deviation of the hosts' memory shares plus that
   * of their vCPUs per core.
   */
  readonly tolerance: number
  /**
   * If present, the goal `evenness` makes moves as long as each GiB lowers the imbalance by this much, whatever
   * `tolerance` says.
   */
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
