/**
 * The hosts of a site that sleep, and the jobs that put them to sleep and wake them. The jobs are in the log because they outlast both
 * the host and the leader. The commands are in site-commands/sleep.ts.
 *
 *   awake ─sleep job─▶ leaving ─holds nothing─▶ stopping ─silent─▶ asleep ─wake job─▶ waking ─too long─▶ missing
 *     ▲─────refused, cancelled, needed──┴───still answers──┴────────────┴─────────answers──┴──────────────┘
 *
 * Invariants: at most one host of a site is leaving or stopping. A host is stopping only if the log gave it no VM and no copy of one.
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

/** Of one host: a few days of them. */
export const SLEEP_JOBS_KEPT = 8
/** The cards of a bond, and the address that they share. */
export const MACS_MAX = 8
/** One is enough; the others stand in for it. */
export const WAKERS_MAX = 16

export const sleepState = oneOf('awake', 'leaving', 'stopping', 'asleep', 'waking', 'missing')
export const sleepText = text(STEP_TEXT_MAX, 0)
export const featureLevel = integer(0, 2 ** 16)

/** Where magic packets go: the MACs of a host's cards, and its address on their network. */
export const card = record({
  macs: list(matching(/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/, 'a MAC address'), MACS_MAX),
  address: text(64),
})

/** What others need to know of a host while it cannot be asked. */
export const sleeper = record({
  card: optional(card),
  wakers: list(peerId, WAKERS_MAX),
  /** How long it may take to fall silent, and to answer again. */
  timeoutMs: integer(1, 2 ** 32),
  /** The feature level that it knows, and the versions that its site ran. */
  level: featureLevel,
  versions: list(text(64), 64),
  /** JSON, as in its samples. */
  abilities: optional(text(16_384)),
})

export const sleepOrder = {
  id: ulid,
  /** A `test` is a sleep and a wake. A `step` of a plan is a sleep that moves no VM. */
  does: oneOf('sleep', 'step', 'test', 'wake'),
  /** Empty if an operator has asked for it. */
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
  /** Grows with each change of `state`, so that a late command changes nothing. */
  turn: integer(0, 2 ** 52),
  sinceMs: wallMs,
  /** While it is leaving: what it gives up. */
  phase: optional(text(32)),
  /** The last wake that its site has tried has succeeded. */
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

/** Whether its silence is no failure. */
export const isAsleep = (site: Site, host: PeerId): boolean =>
  ['stopping', 'asleep', 'waking'].includes(sleepStateOf(site, host))

/** Whether it is asleep or on its way there, and so gets no VM, vote or copy. */
export const isResting = (site: Site, host: PeerId): boolean =>
  sleepStateOf(site, host) === 'leaving' || isAsleep(site, host)

/** After the host's name; empty unless it is resting. */
export const whyResting = (site: Site, host: PeerId): string =>
  isAsleep(site, host) ? 'is asleep' : isResting(site, host) ? 'is going to sleep' : ''

/** What guests could have on it when it last went to sleep. */
export function abilitiesAsleep({ sleep }: Site, host: PeerId): Abilities | undefined {
  const json = sleep?.[host]?.sleeper?.abilities
  return json === undefined ? undefined : (JSON.parse(json) as Abilities)
}

export const openJobs = (of: SleepRecord | undefined): SleepJob[] =>
  of?.jobs.filter(({ end }) => end === undefined) ?? []
