/**
 * Decides whether a move compresses at the hard level of zstd or at the usual one, by which of them ends sooner.
 *
 * The hard level saves a twentieth to an eighth of the bytes, for three to four times the CPU. That shortens a move only if the link never
 * waits for it. Data comes in bursts, and the guest and the rest of the move need CPUs too. So the hard level must be twice as fast as the link.
 */
const WORK_SHARE_MAX = 0.5

/** Both times are for the same data: what the source would need for it at the hard level, and what the link needs. */
export const isHardSooner = (hardWorkMs: number, linkMs: number): boolean =>
  hardWorkMs <= WORK_SHARE_MAX * linkMs
