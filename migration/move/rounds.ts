/**
 * Rounds of a move: the destination fetches the disks of the running guest, then what it has written meanwhile, and so on,
 * until little is left for its pause. The migration stream of a live move carries changed blocks too, at a fraction of the cost of a
 * round. So such a move needs another round only after a long one.
 */
import { type DiskState, without } from '../../protocols/disk-state.ts'
import type { Source, SourceEffect } from './source.ts'

/** About what an idle server writes in a few seconds. Another round would not leave less. */
const SMALL_ROUND_BYTES = 1024 ** 2
/** In this time it changes less than that, once what repeats is left out. */
const QUIET_S = 60
/** A round that is more than this share of the one before shows that the guest writes about as fast as the link carries. */
export const SHRINKING = 0.75
/**
 * What a guest writes during a round of this length is left to the migration stream. After a longer round another one is worth its time: the
 * guest's page cache has what it wrote, and a page is sent as a reference only if a round has brought its block.
 */
const SHORT_ROUND_MS = 60_000
/** Each sends at most SHRINKING of the one before, so the twelfth has 4 % of the first. */
const ROUNDS_MAX = 12

/**
 * A source that has restarted counts its rounds from the beginning. The destination confirms a number that it knows without a look at the
 * images, so its first answer may be about other ones. This function gives the first capture after a restart a number that is new to the
 * destination, and returns true if it has done so.
 */
export function renumberRound(source: Source, answered: number | undefined): boolean {
  if (source.hasLostRounds !== true || source.round === 0 || answered === undefined) return false
  source.hasLostRounds = false
  source.round = answered + 1
  return true
}

/**
 * The destination has the images of a round. After a restart of this host its round may be a later one.
 *
 * @returns Whether it was the last.
 */
export function endRound(source: Source, round: number | undefined): boolean {
  const bytes = source.cost.wireBytes - source.receivedBytes
  const isShrinking = bytes <= SHRINKING * source.lastRoundBytes
  const roundMs = source.nowMs - (source.roundBeganMs ?? -Infinity)
  const isLeftToStream = source.whyCold === '' && roundMs < SHORT_ROUND_MS
  const isLast = source.round > 0 && (bytes <= SMALL_ROUND_BYTES || !isShrinking || isLeftToStream)
  const areEnough = source.round >= ROUNDS_MAX
  // The first images are those of the base, which says nothing about what the guest writes.
  if (source.round > 0) source.lastRoundBytes = bytes
  source.receivedBytes = source.cost.wireBytes
  source.round = round ?? 0
  return round === undefined || source.wanted === 'stopped' || isLast || areEnough
}

/** Before the move, for a guest that writes about as much as an idle server. @param bytes What it has written so far, on the wire. */
export function expectedRounds(bytes: number, bytesPerSecond: number, isLive: boolean): number {
  if (bytes <= SMALL_ROUND_BYTES) return 1
  const seconds = bytes / bytesPerSecond
  if (isLive) return seconds * 1_000 < SHORT_ROUND_MS ? 1 : 2
  return seconds <= QUIET_S ? 2 : 3
}

/** The images of a round are needed until there are newer ones: only what has changed since is read. */
export function discardSeeds({ base, seeds }: Source, images: DiskState): SourceEffect[] {
  const old = without(seeds, base, images)
  return old.length === 0 ? [] : [{ kind: 'discard', images: old }]
}
