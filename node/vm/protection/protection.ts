/**
 * How a VM is protected: the key `protect` of its spec, or the default of its site. Durations are stored as operators write them. The CLI
 * reads this file at every start, so the schema is in spec-protection.ts.
 */
import { durationMs, UNIT_MS } from '../../base/duration.ts'

type Unit = keyof typeof UNIT_MS
export type Span = { readonly unit: Unit; readonly ms: number }

/** The shortest interval between recovery points. Each point takes some tenths of a second of CPU. */
export const EVERY_MS_MIN = 5_000
export const DEFAULT_KEEP = '24h,7d,4w'
export const DEFAULT_BACKUP_KEEP = '24h,7d,4w,6mo'
export const DEFAULT_BACKUP_EVERY = '1d'
export const DEFAULT_RPO = '1m'
/**
 * The shortest recovery point objective (rpo). A replica's age can reach the interval between two recovery points plus
 * the time of a transfer.
 */
export const RPO_MS_MIN = 2 * EVERY_MS_MIN
/**
 * The longest lifetime of the extra recovery points that are made only to meet the recovery point objective (rpo). One
 * point in each `every` interval, by default each hour, is exempt.
 */
const BETWEEN_KEEP_MS = UNIT_MS.h

/** The kinds of protection, which are set, ended and inherited separately (rule-kinds.ts). */
export const KINDS = ['points', 'replicas', 'standby', 'backups'] as const

type Rule = {
  readonly every?: string | undefined
  readonly rpo?: string | undefined
  readonly replicas?: readonly string[] | undefined
}

/** Whether each flushed write is to be on two hosts of the site. */
export const isSynchronous = ({ rpo }: Rule): boolean => rpo === '0'

/** `0`, `"0"` and `0s` are all stored as the text `0`. */
export const storedRpo = <T>(written: T): T | '0' =>
  written === 0 || (typeof written === 'string' && /^0 ?(ms|s|m|h)?$/.test(written.trim())) ? '0' : written

export const rpoMsOf = ({ rpo = DEFAULT_RPO }: Rule): number => parseSpan(rpo)?.ms ?? Infinity

/**
 * Returns the time between two recovery points, or undefined if none are made. Two thirds of the rpo are left for the
 * transfer. A synchronous rule goes through `pointRuleOf` (node/state/replica-targets.ts) first.
 */
export function captureMsOf(rule: Rule): number | undefined {
  const everyMs = parseSpan(rule.every ?? '')?.ms
  if ((rule.replicas ?? []).length === 0) return everyMs
  return Math.min(everyMs ?? Infinity, Math.max(EVERY_MS_MIN, Math.floor(rpoMsOf(rule) / 3)))
}

/** Returns the time between the recovery points to which `keep` applies, or undefined if it applies to all points. */
export function historyMsOf(rule: Rule): number | undefined {
  const everyMs = parseSpan(rule.every ?? '')?.ms ?? UNIT_MS.h
  return (captureMsOf(rule) ?? Infinity) < everyMs ? everyMs : undefined
}

/** Parses a duration in its stored form, such as `90s` or `6mo`. Released peers read no other form, so do not extend it. */
export function parseSpan(text: string): Span | undefined {
  const [, unit] = /^[1-9]\d{0,4} ?(s|mo|m|h|d|w|y)$/.exec(text.trim()) ?? []
  return unit === undefined ? undefined : { unit: unit as Unit, ms: durationMs(text) }
}

/**
 * Returns the stored form of a typed duration, such as `90m` for `1.5h`. Invalid texts stay unchanged for the schema to
 * refuse. So does `1M`, which may mean a month.
 */
export function storedSpan<T extends string | undefined>(typed: T): T | string {
  if (typed === undefined || parseSpan(typed) !== undefined || /M\b/.test(typed)) return typed
  const ms = Math.round(durationMs(typed))
  const unit = (['d', 'h', 'm', 's'] as const).find((each) => ms > 0 && ms % UNIT_MS[each] === 0)
  return unit === undefined ? typed : `${ms / UNIT_MS[unit]}${unit}`
}

/**
 * Parses a retention rule, or returns undefined if it is invalid. `24h,7d,4w` keeps all points for 24 hours, the first
 * point of each day for 7 days, and so on.
 */
export function parseKeep(text: string): Span[] | undefined {
  const spans = text.split(/[,;]/).map(parseSpan)
  return spans.every((span) => span !== undefined) ? spans : undefined
}

/**
 * Returns a note that `m` in a retention rule means minutes, or undefined if the rule has no `m`. In restic and btrbk
 * `12m` is twelve months.
 */
export function minutesIn(keep: string): string | undefined {
  const span = parseKeep(keep)?.findLast(({ unit }) => unit === 'm')
  const count = (span?.ms ?? 0) / UNIT_MS.m
  return span && `${count}m counts minutes; for months write ${count}mo`
}

type Keeping = { readonly keep?: string | undefined; readonly backups?: readonly Keeping[] | undefined }

/**
 * Returns an error if a retention rule probably uses `m` for months: it has minutes after a longer duration of a day or
 * more. Rules that are already stored in `before` stay valid.
 */
export function whyMisread(rule: Keeping = {}, before: Keeping = {}): string | undefined {
  const keepsOf = (of: Keeping): string[] => [of, ...(of.backups ?? [])].flatMap(({ keep }) => keep ?? [])
  const isLate = ({ ms, unit }: Span, at: number, spans: readonly Span[]): boolean =>
    unit === 'm' && spans.slice(0, at).some((earlier) => earlier.ms > ms && earlier.ms >= UNIT_MS.d)
  const keep = keepsOf(rule).find((each) => parseKeep(each)?.some(isLate) && !keepsOf(before).includes(each))
  return keep && `keep ${keep}: ${minutesIn(keep)}, and for minutes put them first`
}

/** Returns the number of the hour, day, week, month or year of a time, in UTC. Weeks begin on Monday. */
function periodOf(unit: Unit, atMs: number): number {
  const date = new Date(atMs)
  if (unit === 'y') return date.getUTCFullYear()
  if (unit === 'mo') return date.getUTCFullYear() * 12 + date.getUTCMonth()
  // The first of January 1970 was a Thursday.
  return Math.floor((atMs + (unit === 'w' ? 3 * UNIT_MS.d : 0)) / UNIT_MS[unit])
}

/**
 * Returns how long a recovery point is kept under a retention rule.
 *
 * @param beforeMs The time of the previous point at the same holder.
 * @param everyMs The result of `historyMsOf`.
 */
export function lifetimeMs(
  keep: string,
  atMs: number,
  beforeMs: number | undefined,
  everyMs?: number,
): number {
  const isFirstOf = (unit: Unit): boolean =>
    beforeMs === undefined || periodOf(unit, beforeMs) !== periodOf(unit, atMs)
  // A later version may write a retention rule that this version cannot read. The recovery point is then kept
  // indefinitely.
  const spans = parseKeep(keep) ?? [{ unit: 's', ms: Infinity }]
  const isBetween =
    everyMs !== undefined &&
    beforeMs !== undefined &&
    Math.floor(beforeMs / everyMs) === Math.floor(atMs / everyMs)
  const [first = 0, ...others] = spans.map(({ ms, unit }, at) => (at === 0 || isFirstOf(unit) ? ms : 0))
  return Math.max(isBetween ? Math.min(first, BETWEEN_KEEP_MS) : first, ...others)
}
