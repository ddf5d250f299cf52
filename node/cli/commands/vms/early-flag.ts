/** The flag `--early`, and the hint at it for a start that will wait for minutes. */
import { humanBytes, span } from '../../../../protocols/wording/amounts.ts'
import { FRAME_SHARE, WAN_BYTES_PER_S } from '../../../../protocols/limits.ts'
import type { Session } from '../../session.ts'

export const EARLY = {
  flags: '--early',
  summary: 'start while the disks are still being downloaded; no protection until they have arrived',
} as const

const HINT_MS = 120_000

/** Returns the parameter for `--early`. */
export const earlyOf = (session: Session): { early?: true } => (session.has('early') ? { early: true } : {})

/**
 * Mentions `--early` if a start has to wait for minutes until this much data has come from other sites.
 * @param of What the sizes measure. A recovery point's plan has only the sizes of its disks, which may be almost empty.
 */
export function hintAtEarly(
  session: Session,
  of: 'data' | 'disks',
  sizes: readonly (number | undefined)[],
): void {
  const bytes = sizes.reduce<number>((sum, each = 0) => sum + each, 0)
  const waitMs = (1_000 * FRAME_SHARE * bytes) / WAN_BYTES_PER_S
  if (waitMs < HINT_MS || session.has('early')) return
  const condition = of === 'disks' ? `if the ${humanBytes(bytes)} of disks are full, ` : ''
  session.note(
    `${condition}the download may take ${span(waitMs, 'rough')} at 20 Mbit/s; with --early, a guest starts before its disks have arrived`,
  )
}
