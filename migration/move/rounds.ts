/**
 * Decides when the pre-copy rounds of a move end. The destination fetches the disks of the running guest, then what it
 * has written meanwhile, and so on, until little is left for its pause. The migration stream of a live move carries
 * changed blocks too, at a fraction of the cost of a round. So such a move needs another round only after a long one.
 */
import { type DiskState, without } from '../../protocols/disk-state.ts'
import type { Source, SourceEffect } from './source.ts'

/**
 * A pre-copy round that sends at most this many bytes is the last. An idle server writes about as much in a few
 * seconds, so another round would not leave less.
 */
const SMALL_ROUND_BYTES = 1024 ** 2
/** The time in which an idle server changes less than SMALL_ROUND_BYTES, not counting repeated data. */
const QUIET_S = 60
/**
 * If a round sends more than this fraction of the previous round, the guest writes about as fast as the link carries,
 * so the rounds end.
 */
export const SHRINKING = 0.75
/**
 * If a round is shorter than this, the migration stream carries what the guest wrote during the round. After a longer
 * round another one is worth its time: the guest's page cache has what it wrote, and a page is sent as a reference only
 * if a round has brought its block.
 */
const SHORT_ROUND_MS = 60_000
/**
 * The most rounds in a move. Each round sends at most SHRINKING of the previous round, so the twelfth sends 4 % of the
 * first.
 */
const ROUNDS_MAX = 12

/**
 * Gives the first capture after a restart of the source a round number that is new to the destination. Returns true if
 * it has renumbered the round.
 *
 * A restarted source counts its rounds from the beginning. The destination confirms a number that it knows without
 * comparing the images, so its first answer may be about other images.
 */
export function renumberRound(source: Source, answered: number): boolean {
  if (source.hasLostRounds !== true || source.round === 0) return false
  source.hasLostRounds = false
  source.round = answered + 1
  return true
}

/**
 * Ends a round once the destination has its images. After a restart of this host, the destination's round number may be
 * higher than the source's.
 *
 * @returns Whether this was the last round.
 */
export function endRound(source: Source, round: number): boolean {
  const bytes = source.cost.wireBytes - source.receivedBytes
  const isShrinking = bytes <= SHRINKING * source.lastRoundBytes
  const roundMs = source.nowMs - (source.roundBeganMs ?? -Infinity)
  const isLeftToStream = source.whyCold === '' && roundMs < SHORT_ROUND_MS
  const isLast = source.round > 0 && (bytes <= SMALL_ROUND_BYTES || !isShrinking || isLeftToStream)
  const areEnough = source.round >= ROUNDS_MAX
  // Round 0 sends the base images, whose size says nothing about how much the guest writes.
  if (source.round > 0) source.lastRoundBytes = bytes
  source.receivedBytes = source.cost.wireBytes
  source.round = round
  return source.wanted === 'stopped' || isLast || areEnough
}

/**
 * Predicts, before a move begins, the number of its pre-copy rounds for the disks, for a guest that writes about as
 * much as an idle server.
 * @param bytes The size on the wire of what the guest has written so far.
 */
export function expectedRounds(bytes: number, bytesPerSecond: number, isLive: boolean): number {
  if (bytes <= SMALL_ROUND_BYTES) return 1
  const seconds = bytes / bytesPerSecond
  if (isLive) return seconds * 1_000 < SHORT_ROUND_MS ? 1 : 2
  return seconds <= QUIET_S ? 2 : 3
}

/**
 * Discards the disk images of the previous pre-copy round once `images` replace them. They are needed until then,
 * because a capture of the disks reads only what has changed since that round.
 */
export function discardSeeds({ base, seeds }: Source, images: DiskState): SourceEffect[] {
  const old = without(seeds, base, images)
  return old.length === 0 ? [] : [{ kind: 'discard', images: old }]
}
