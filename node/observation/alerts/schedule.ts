/**
 * Decides when an alert is sent. All peers that could send an alert watch its condition, and one of them is the
 * reporter:
 *
 *   begun ──lasts for holdMs──▶ reported as firing ──gone for CALM_MS──▶ reported as resolved
 *
 * The other peers count a condition as reported once the reporter has had the time to send it. So a new reporter
 * repeats nothing, and misses nothing that began when the previous reporter went away. Messages are rate-limited;
 * changes in between go into the next message.
 */
import type { Condition } from './conditions.ts'

export type Notice = Condition & { readonly state: 'firing' | 'resolved'; readonly sinceMs: number }

type Open = {
  condition: Condition
  readonly sinceMs: number
  seenMs: number
  isReported: boolean
  /** Set if this peer counted the alert as reported before its restart. */
  wasReported?: true
}
export type Schedule = { readonly open: Map<string, Open>; sentMs: readonly number[] }

/** How long a condition must be gone before it is resolved, so that a flapping peer or link causes only one alert. */
const CALM_MS = 5 * 60_000
/**
 * The time after which a peer assumes that the reporter, the peer that sends its site's alerts, has sent an alert. It
 * is somewhat longer than it takes to notice that the reporter is gone.
 */
const OTHERS_MS = 2 * 60_000
const HOUR_MS = 3_600_000
const BETWEEN_MS = 60_000
const MESSAGES_PER_HOUR_MAX = 12
/** The most alert conditions that are tracked at once: enough for a large site that loses its switch. */
const OPEN_MAX = 1_024

export const newSchedule = (): Schedule => ({ open: new Map(), sentMs: [] })

/** An alert that has fired, with its start by the wall clock. */
export type Fired = { readonly condition: Condition; readonly sinceMs: number }

/** Returns the alerts that have fired. `startedMs` is the wall time at which the monotonic clock was 0. */
export const firedOf = ({ open }: Schedule, startedMs: number): Fired[] =>
  [...open.values()].flatMap(({ condition, isReported, sinceMs, wasReported }) =>
    isReported || wasReported ? [{ condition, sinceMs: startedMs + sinceMs }] : [],
  )

/**
 * Restores the fired alerts after a restart. Alerts whose condition still holds fire again, because their messages may
 * not have arrived. The rest are resolved.
 */
export function resume({ open }: Schedule, fired: readonly Fired[], nowMs: number, startedMs: number): void {
  for (const { condition, sinceMs } of fired)
    open.set(idOf(condition), {
      condition,
      sinceMs: Math.min(nowMs, sinceMs - startedMs),
      seenMs: nowMs,
      isReported: false,
      wasReported: true,
    })
}

const idOf = ({ rule, subject }: Condition): string => `${rule} ${subject}`

/**
 * What this peer does about a condition: it is its `reporter`, it is a `standby` for another reporter, or the condition is
 * `unknown` because its site or its VM's host is silent. An unknown condition stays as it was.
 */
export type Duty = 'reporter' | 'standby' | 'unknown'

/** Updates the schedule, and returns the notices to send now in one message. */
export function step(
  schedule: Schedule,
  nowMs: number,
  conditions: readonly Condition[],
  dutyFor: (condition: Condition) => Duty,
): Notice[] {
  const { open } = schedule
  for (const condition of conditions) {
    const id = idOf(condition)
    const known = open.get(id)
    if (known !== undefined) Object.assign(known, { condition, seenMs: nowMs })
    else if (open.size < OPEN_MAX && dutyFor(condition) !== 'unknown')
      open.set(id, { condition, sinceMs: nowMs, seenMs: nowMs, isReported: false })
  }
  schedule.sentMs = schedule.sentMs.filter((at) => nowMs - at < HOUR_MS)
  const last = schedule.sentMs.at(-1) ?? Number.NEGATIVE_INFINITY
  const maySend = nowMs - last >= BETWEEN_MS && schedule.sentMs.length < MESSAGES_PER_HOUR_MAX
  const notices: Notice[] = []
  for (const [id, each] of open) {
    const duty = dutyFor(each.condition)
    if (duty === 'unknown') {
      each.seenMs = nowMs
      continue
    }
    const isReporter = duty === 'reporter'
    const { condition, seenMs, sinceMs } = each
    const isOver = nowMs - seenMs >= CALM_MS
    const isReported = each.isReported || (isOver && each.wasReported === true)
    const heldMs = seenMs - sinceMs - condition.holdMs
    if (isReported && isOver && (maySend || !isReporter)) {
      open.delete(id)
      if (isReporter) notices.push({ ...condition, state: 'resolved', sinceMs })
    } else if (!isReported && isOver) {
      open.delete(id)
    } else if (!isReported && seenMs === nowMs && heldMs >= (isReporter ? 0 : OTHERS_MS)) {
      if (isReporter && !maySend) continue
      each.isReported = true
      if (isReporter) notices.push({ ...condition, state: 'firing', sinceMs })
    }
  }
  if (notices.length > 0) schedule.sentMs = [...schedule.sentMs, nowMs]
  return notices
}
