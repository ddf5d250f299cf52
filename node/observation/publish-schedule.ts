/**
 * Decides when a peer publishes its sample to its site, and when a site's leader publishes the digest to the mesh. It
 * also cuts both to the size of a frame. After a change they are published early, within a rate limit.
 *
 * Every digest goes to every peer of the mesh, so the sites share one bandwidth budget, DIGEST_BYTES_PER_S. A digest
 * uses up its site's share for a time that grows with its length and the number of sites (`spacingMs`), and the next
 * digest follows after that. Changes may be published up to DIGESTS_AHEAD_MAX digests ahead of the share. A
 * digest that is due is published only if more than its measurements has changed.
 *
 * A rollout waits for the reports of its sites, so the first digest with each result of a revision does not count
 * against the share.
 */
import type { Codec } from '../../protocols/codec.ts'
import type { Dice } from '../../protocols/clock.ts'
import { GodwitError } from '../../protocols/errors.ts'
import {
  DIGEST_BYTES_PER_S,
  DIGEST_MS,
  DIGEST_MS_MAX,
  DIGESTS_AHEAD_MAX,
  HURRY_DIGEST_MS,
  HURRY_MS,
  SAMPLE_MS,
} from '../../protocols/limits.ts'
import { pack } from '../../protocols/telemetry/compact-digest.ts'
import { type Digest, digest, type Sample, sample } from '../../protocols/telemetry/messages.ts'
import type { FleetReport } from '../../protocols/fleets.ts'
import { RESULTS } from '../state/fleets/fleet-judge.ts'

export type Schedule = {
  readonly sample: Beat
  readonly digest: Beat
  /** The rollout results that were already reported, keyed by fleet and target revision. */
  results: ReadonlyMap<string, ReadonlySet<string>>
  /** Whether the next digest has a new rollout result. */
  hasResult: boolean
}
type Beat = {
  readonly periodMs: number
  /** The shortest time between two publications of the peer's telemetry sample, or of the site's summary (digest). */
  readonly minMs: number
  lastMs: number
  nextMs: number
  /**
   * The time at which a pending change of the host's sample or the site's digest is to be published, or Infinity if no
   * change is pending.
   */
  changeMs: number
  /** The time until which the digests sent so far have used up the site's share of the bandwidth. */
  paidMs: number
  spacingMs: number
  sequence: number
}

export type Event =
  /** A tick comes at least every HURRY_MS. `isLeader` says whether this peer leads its site's group. */
  | { readonly kind: 'tick'; readonly nowMs: number; readonly isLeader: boolean }
  /**
   * The content of this peer's telemetry sample and of its site's digest has changed, or with `only` that of the digest
   * alone.
   */
  | { readonly kind: 'changed'; readonly nowMs: number; readonly only?: 'digest' }
  | {
      readonly kind: 'fleets'
      readonly nowMs: number
      readonly reports: readonly Pick<FleetReport, 'name' | 'state' | 'target'>[]
    }
  /** The digest was published. */
  | { readonly kind: 'published'; readonly nowMs: number; readonly spacingMs: number }

export type Effect = {
  readonly kind: 'sample' | 'digest'
  readonly sequence: number
  /** Whether a change has made the report due before its regular time. */
  readonly early: boolean
}

/** The first sample is due at a random time, so that peers that start together do not publish together. */
export function newSchedule(nowMs: number, dice: Dice): Schedule {
  const beat = (periodMs: number, minMs: number): Beat => ({
    periodMs,
    minMs,
    lastMs: Number.NEGATIVE_INFINITY,
    nextMs: nowMs + dice() * HURRY_MS,
    changeMs: Infinity,
    paidMs: 0,
    spacingMs: 0,
    sequence: 0,
  })
  return {
    sample: beat(SAMPLE_MS, HURRY_MS),
    digest: beat(DIGEST_MS, HURRY_DIGEST_MS),
    results: new Map(),
    hasResult: false,
  }
}

export function step(schedule: Schedule, event: Event, dice: Dice): Effect[] {
  const { sample, digest } = schedule
  if (event.kind === 'published') {
    const { nowMs, spacingMs } = event
    digest.spacingMs = spacingMs
    digest.paidMs = Math.max(digest.paidMs, nowMs) + (schedule.hasResult ? 0 : spacingMs)
    schedule.hasResult = false
    digest.nextMs = nowMs + varied(Math.max(digest.periodMs, spacingMs), dice)
    return []
  }
  if (event.kind === 'fleets') {
    const results = new Map<string, ReadonlySet<string>>()
    for (const { name, state, target } of event.reports) {
      const known = new Set(schedule.results.get(`${name} ${target}`) ?? ['pending'])
      schedule.hasResult ||= !known.has(RESULTS[state])
      results.set(`${name} ${target}`, known.add(RESULTS[state]))
    }
    schedule.results = results
    if (schedule.hasResult) digest.changeMs = Math.min(digest.changeMs, event.nowMs)
    return []
  }
  if (event.kind === 'changed') {
    for (const beat of event.only === 'digest' ? [digest] : [sample, digest]) {
      const aheadMs = beat.paidMs - DIGESTS_AHEAD_MAX * beat.spacingMs
      beat.changeMs = Math.min(beat.changeMs, Math.max(event.nowMs, beat.lastMs + beat.minMs, aheadMs))
    }
    return []
  }
  // Only the leader publishes the site's digest. On a follower the digest stays due, so a new leader publishes one at
  // its next tick.
  const beats = event.isLeader ? (['sample', 'digest'] as const) : (['sample'] as const)
  return beats.flatMap((kind) => {
    const beat = schedule[kind]
    const isTime = event.nowMs >= beat.nextMs
    if (!isTime && event.nowMs < beat.changeMs) return []
    beat.lastMs = event.nowMs
    beat.changeMs = Infinity
    // A digest that is due early may turn out unchanged and not be sent, so it does not delay the regular digest here.
    if (isTime || kind === 'sample') beat.nextMs = event.nowMs + varied(beat.periodMs, dice)
    return [{ kind, sequence: ++beat.sequence, early: !isTime }]
  })
}

const varied = (ms: number, dice: Dice): number => ms * (0.9 + 0.2 * dice())

/**
 * The cost of gossip: the number of copies of a digest that each peer receives, and below it the bytes of the
 * signature, key and announcements.
 */
const COPIES = 2.9
const ENVELOPE_BYTES = 204
const ANNOUNCED_BYTES = 120

/** Returns the time for which a digest of this size uses up its site's share of the bandwidth. */
const spacingOf = (bytes: number, sites: number): number =>
  Math.min(
    DIGEST_MS_MAX,
    (1_000 * sites * ((bytes + ENVELOPE_BYTES) * COPIES + ANNOUNCED_BYTES)) / DIGEST_BYTES_PER_S,
  )

/**
 * Encodes this host's telemetry sample, leaving out jobs and then VMs until it fits a frame. Operators can see all of
 * them on this peer itself.
 */
export const frameOfSample = (full: Sample): Uint8Array =>
  fitting(sample, full, (each) =>
    each.jobs.length > 0 ? { ...each, jobs: fewer(each.jobs) } : { ...each, vms: fewer(each.vms) },
  )

/** Encodes a digest, leaving out VMs and then hosts until it fits a frame. The totals stay. */
export const frameOfDigest = (full: Digest): Uint8Array =>
  fitting(digest, full, ({ hosts = [], ...each }) =>
    each.vms.length > 0 ? { ...each, hosts, vms: fewer(each.vms) } : { ...each, hosts: fewer(hosts) },
  )

/**
 * Returns the compact frame of a digest, and the time for which the frame uses up the site's share of the bandwidth.
 * The frame is marked as quiet, so that no peer expects the next digest before a change.
 */
export function compactFrameOf(full: Digest, sites: number): { frame: Uint8Array; spacingMs: number } {
  const whole = digest.decode(frameOfDigest(full))
  const spacingMs = spacingOf(pack(whole, DIGEST_MS).length, sites)
  return { frame: pack(whole, DIGEST_MS_MAX, true), spacingMs }
}

function fitting<T>(codec: Codec<T>, full: T, shrink: (each: T) => T): Uint8Array {
  for (let each = full; ; each = shrink(each)) {
    try {
      return codec.encode(each)
    } catch (error) {
      if (!(error instanceof GodwitError) || error.failure.code !== 'FRAME_TOO_LARGE') throw error
    }
  }
}

const fewer = <T>(items: readonly T[]): T[] => items.slice(0, Math.floor(items.length * 0.75))
