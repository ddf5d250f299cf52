/**
 * Rounds of a move: the destination fetches the disks of the running guest, then what it has written meanwhile, and so on,
 * until little is left for its pause.
 */
import { type DiskState, without } from '../../protocols/disk-state.ts'
import type { Source, SourceEffect } from './source.ts'

/** About what an idle server writes in a few seconds. Another round would not leave less. */
const SMALL_ROUND_BYTES = 1024 ** 2
/** In this time it changes less than that, once what repeats is left out. */
const QUIET_S = 60
/** A round that sends more than this share of the one before shows that the guest writes about as fast as the link carries. */
const SHRINKING = 0.75
/** Inside a site, what a guest writes in this time crosses beside its memory sooner than in another round. */
const QUICK_ROUND_MS = 3_000
/** Each sends at most SHRINKING of the one before, so the twelfth has 4 % of the first. */
const ROUNDS_MAX = 12

/**
 * The destination has the images of a round. After a restart of this host its round may be a later one.
 *
 * @returns Whether it was the last.
 */
export function endRound(source: Source, round: number | undefined): boolean {
  const bytes = source.cost.wireBytes - source.receivedBytes
  const isShrinking = bytes <= SHRINKING * source.lastRoundBytes
  const isQuick =
    source.scope === 'site' &&
    source.whyCold === '' &&
    source.nowMs - (source.roundBeganMs ?? -Infinity) < QUICK_ROUND_MS
  const isLast = source.round > 0 && (bytes <= SMALL_ROUND_BYTES || !isShrinking || isQuick)
  // The first images are those of the base, which says nothing about what the guest writes.
  if (source.round > 0) source.lastRoundBytes = bytes
  source.receivedBytes = source.cost.wireBytes
  source.round = round ?? 0
  return round === undefined || source.wanted === 'stopped' || isLast || round >= ROUNDS_MAX
}

/** Before the move, for a guest that writes about as much as an idle server. @param bytes What it has written so far, on the wire. */
export function expectedRounds(bytes: number, bytesPerSecond: number): number {
  if (bytes <= SMALL_ROUND_BYTES) return 1
  return bytes / bytesPerSecond <= QUIET_S ? 2 : 3
}

/** The images of a round are needed until there are newer ones: only what has changed since is read. */
export function discardSeeds({ base, seeds }: Source, images: DiskState): SourceEffect[] {
  const old = without(seeds, base, images)
  return old.length === 0 ? [] : [{ kind: 'discard', images: old }]
}
