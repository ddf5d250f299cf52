/**
 * Builds the record that the source of a move keeps on disk (`MoveNote` in storage/records.ts), and resumes a move from
 * it. The record uses wall-clock times.
 */
import type { Resumed, Source } from '../../../../migration/move/source.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { MoveNote } from '../../../../storage/records.ts'
import type { BridgeMap } from '../../../vm/spec/bridge-map.ts'

/**
 * The interval at which the move's record on disk notes that the guest still runs. If the guest is paused while the
 * source's peer dies, the downtime is known to this precision.
 */
const SEEN_MS = 1_000

export function noteOf(source: Source, bridges: BridgeMap | undefined, clock: Clock): MoveNote {
  const { bytesPerSecond, downtime, m, phase, rest, vm, wishes } = source
  const { endedMs, sinceMs } = downtime
  const wallMs = clock.wallMs()
  return {
    vm,
    m,
    ...(wishes && { wishes }),
    ...(bytesPerSecond !== undefined && { bytesPerSecond }),
    ...(bridges && { bridges }),
    ...(rest && { rest }),
    pausedMs: Math.round(endedMs),
    ...(sinceMs !== undefined && { stoppedAtMs: Math.round(wallMs - clock.nowMs() + sinceMs) }),
    ...(phase === 'copying' && rest === undefined && { seenAtMs: wallMs - (wallMs % SEEN_MS) }),
  }
}

/**
 * Returns whether a move's record on the source's disk is outdated. Only the presence of `stoppedAtMs` is compared,
 * because its value varies through rounding.
 */
export const hasChanged = (old: MoveNote | undefined, note: MoveNote): boolean =>
  old === undefined ||
  old.rest !== note.rest ||
  old.pausedMs !== note.pausedMs ||
  old.seenAtMs !== note.seenAtMs ||
  (old.stoppedAtMs === undefined) !== (note.stoppedAtMs === undefined)

export function resumedFrom(
  { pausedMs = 0, rest, stoppedAtMs }: Partial<MoveNote>,
  clock: Clock,
): Pick<Resumed, 'downtime' | 'rest'> {
  const sinceMs = stoppedAtMs === undefined ? undefined : clock.nowMs() - clock.wallMs() + stoppedAtMs
  return { rest, downtime: { endedMs: pausedMs, sinceMs } }
}
