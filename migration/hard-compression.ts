/**
 * Decides whether a move compresses at the hard level of zstd or at the usual level, depending on which finishes the
 * move sooner.
 *
 * The hard level saves a twentieth to an eighth of the bytes, for three to four times the CPU. That shortens a move
 * only if the link never waits for the compression. Data comes in bursts, and the guest and the rest of the move need
 * CPUs too. So the hard level must be twice as fast as the link.
 */
const WORK_SHARE_MAX = 0.5

/**
 * Returns whether a transfer finishes sooner with the high ("hard") zstd level. `hardWorkMs` is the time to compress
 * some data at that level, and `linkMs` is the time to send the same data.
 */
export const isHardSooner = (hardWorkMs: number, linkMs: number): boolean =>
  hardWorkMs <= WORK_SHARE_MAX * linkMs
