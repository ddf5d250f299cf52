/**
 * The hosts of a site that sleep, and the jobs that put them to sleep and wake them. The jobs are in the log because
 * they outlast both the host and the leader. The commands are in site-commands/sleep.ts.
 *
 *   awake ─sleep job─▶ leaving ─holds nothing─▶ stopping ─silent─▶ asleep ─wake job─▶ waking ─too long─▶ missing
 *     ▲─────refused, cancelled, needed──┴───still answers──┴────────────┴─────────answers──┴──────────────┘
 *
 * Invariants: at most one host of a site is leaving or stopping. A host is stopping only if the log gave it no VM and
 * no synchronous copy.
 */
import { type PeerId, peerId, ulid } from '../../protocols/ids.ts'
import { STEP_TEXT_MAX } from '../../protocols/limits.ts'
import {
  boolean,
  integer,
  list,
  matching,
  type Of,
  oneOf,
  optional,
  record,
  text,
} from '../../protocols/shape.ts'
import { wallMs } from './plans.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'

/** The number of sleep and wake jobs that are kept for each host: enough for a few days. */
export const SLEEP_JOBS_KEPT = 8
/** The most MAC addresses of a host: enough for the NICs of a bond, and the address that they share. */
export const MACS_MAX = 8
/** The most peers that are recorded as able to wake a host. One peer is enough, and the rest are fallbacks. */
export const WAKERS_MAX = 16

export const sleepState = oneOf('awake', 'leaving', 'stopping', 'asleep', 'waking', 'missing')
export const sleepText = text(STEP_TEXT_MAX, 0)
export const featureLevel = integer(0, 2 ** 16)

/** The target of Wake-on-LAN packets: the MAC addresses of a host's NICs, and its address on their network. */
export const card = record({
  macs: list(matching(/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/, 'a MAC address'), MACS_MAX),
  address: text(64),
})

/** The facts about a sleeping host that other peers need while they cannot ask it. */
export const sleeper = record({
  card: optional(card),
  wakers: list(peerId, WAKERS_MAX),
  /** The time that the host may take to fall silent, and to answer again after a wake. */
  timeoutMs: integer(1, 2 ** 32),
  /** The highest feature level that the host supports. `versions` are the releases that its site ran. */
  level: featureLevel,
  versions: list(text(64), 64),
  /** The host's abilities as JSON, as in its samples. */
  abilities: optional(text(16_384)),
})

export const sleepOrder = {
  id: ulid,
  /**
   * The kind of job that puts a host to sleep or wakes it. A `test` is a sleep followed by a wake. A `step` is a sleep
   * that is one step of a plan, such as a rebalancing, and moves no VM.
   */
  does: oneOf('sleep', 'step', 'test', 'wake'),
  /** The reason for the job, which is empty if an operator has asked for it. */
  why: sleepText,
}

const job = record({
  ...sleepOrder,
  end: optional(
    record({ how: oneOf('done', 'refused', 'unwoken', 'cancelled'), why: sleepText, atMs: wallMs }),
  ),
})

export const sleepRecord = record({
  state: sleepState,
  /** A counter that rises with each change of `state`, so that an outdated command changes nothing. */
  turn: integer(0, 2 ** 52),
  sinceMs: wallMs,
  /** What the host is currently handing over, while its state is `leaving`. */
  phase: optional(text(32)),
  /** Whether the site's last attempt to wake the host has succeeded. */
  isTested: boolean,
  sleeper: optional(sleeper),
  jobs: list(job, SLEEP_JOBS_KEPT),
})

export type Card = Of<typeof card>
export type SleepJob = Of<typeof job>
export type SleepRecord = Of<typeof sleepRecord>
type Site = { readonly sleep?: Readonly<Record<PeerId, SleepRecord>> | undefined }

export const sleepStateOf = ({ sleep }: Site, host: PeerId): SleepRecord['state'] =>
  sleep?.[host]?.state ?? 'awake'

/** Whether a host is stopping, asleep or waking, so that its silence is no failure. */
export const isAsleep = (site: Site, host: PeerId): boolean =>
  ['stopping', 'asleep', 'waking'].includes(sleepStateOf(site, host))

/** Whether a host is asleep or going to sleep, and so gets no VM, Raft vote or copy of data. */
export const isResting = (site: Site, host: PeerId): boolean =>
  sleepStateOf(site, host) === 'leaving' || isAsleep(site, host)

/**
 * Describes a host's sleep in words that follow its name. Returns an empty string if it is neither asleep nor going to
 * sleep.
 */
export const whyResting = (site: Site, host: PeerId): string =>
  isAsleep(site, host) ? 'is asleep' : isResting(site, host) ? 'is going to sleep' : ''

/** Returns the abilities that a host had when it last went to sleep. */
export function abilitiesAsleep({ sleep }: Site, host: PeerId): Abilities | undefined {
  const json = sleep?.[host]?.sleeper?.abilities
  return json === undefined ? undefined : (JSON.parse(json) as Abilities)
}

export const openJobs = (of: SleepRecord | undefined): SleepJob[] =>
  of?.jobs.filter(({ end }) => end === undefined) ?? []
