/** What the source of a move keeps on disk (storage/records.ts), and how the move resumes from it. The note has times of the wall clock. */
import type { Resumed, Source } from '../../../../migration/move/source.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { MoveNote } from '../../../../storage/records.ts'
import type { BridgeMap } from './bridge-map.ts'

/** So closely the length of a pause is known that began while the source's peer died. */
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

/** Whether the note on disk is outdated. `stoppedAtMs` varies by rounding. */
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
