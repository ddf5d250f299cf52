/**
 * The operator's bandwidth rules: which peers a rule names, and at which times it applies.
 *
 * Hours are those of the wall clock: "08:00 to 18:00" ends when clocks show 18:00, also on the days on which they
 * change. So hours inside the hour that is repeated in autumn apply twice, and in the one that is skipped in spring not
 * at all. Hours that end before they begin cross midnight, and belong to the day on which they begin. Where several
 * rules name a peer, all of them apply; all peers that a rule names share its rate.
 */
export const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'] as const

/** A time of the week by the wall clock. `day` counts from Sunday, and `minute` from midnight. */
export type WallTime = { readonly day: number; readonly minute: number }

type Hours = Pick<Rule, 'from' | 'until' | 'days'>

export type Rule = {
  /** The peers to which the bandwidth rule applies: `other-sites`, `*` for all peers, a site's name, or `site/peer`. */
  readonly to: string
  /** The upload and download limits in bytes per second. Undefined means no limit. */
  readonly up?: number | undefined
  readonly down?: number | undefined
  /** The start and end of the rule's hours, in minutes from midnight. If both are undefined, the rule applies all day. */
  readonly from?: number | undefined
  readonly until?: number | undefined
  /** The weekdays on which the rule's hours begin, with 0 for Sunday. Undefined means every day. */
  readonly days?: readonly number[] | undefined
}

/** Whether the bandwidth rule applies at this time. */
export function isActive({ from, until, days }: Hours, { day, minute }: WallTime): boolean {
  const beginsOn = (weekday: number): boolean => days === undefined || days.includes(weekday)
  if (from === undefined || until === undefined || from === until) return beginsOn(day)
  if (from < until) return beginsOn(day) && minute >= from && minute < until
  return (beginsOn(day) && minute >= from) || (beginsOn((day + 6) % 7) && minute < until)
}

export type PeerName = { readonly site: string; readonly name: string }

/** Whether the rule names the peer at `there`; `here` is this peer's site. */
export function matches({ to }: Rule, here: string, there: PeerName): boolean {
  if (to === '*') return true
  if (to === 'other-sites') return there.site !== here
  return to === there.site || to === `${there.site}/${there.name}`
}

const RATE = /^(\d{1,9}(?:\.\d{1,3})?)\s*([kKMG]?)(bit|B|iB)(?:\/s|ps)?$/
const TIME = /^([01]?\d|2[0-4]):([0-5]\d)$/
const FACTOR: Readonly<Record<string, number>> = { '': 1, k: 1e3, K: 1e3, M: 1e6, G: 1e9 }
const BINARY: Readonly<Record<string, number>> = { '': 1, k: 1024, K: 1024, M: 1024 ** 2, G: 1024 ** 3 }
/** The lowest rate that a bandwidth rule may set. At a lower rate, even requests take longer than their timeouts. */
export const RATE_BYTES_PER_S_MIN = 8_000
/** The highest rate that a rule may set, 100 Gbit/s. No peer is faster. */
export const RATE_BYTES_PER_S_MAX = 12.5e9

/**
 * Parses a rate such as `40Mbit`, `5MB` or `4.5MiB`, with or without `/s`, into bytes per second. Returns undefined if
 * the text is invalid or out of range.
 */
export function parseRate(text: string): number | undefined {
  const [, number = '', prefix = '', unit = ''] = RATE.exec(text.trim()) ?? []
  if (unit === '') return undefined
  const factor = (unit === 'iB' ? BINARY : FACTOR)[prefix] as number
  const bytes = (Number(number) * factor) / (unit === 'bit' ? 8 : 1)
  return bytes >= RATE_BYTES_PER_S_MIN && bytes <= RATE_BYTES_PER_S_MAX ? bytes : undefined
}

/** Parses a time such as `8:00`, `18:30` or `24:00` into minutes from midnight. */
export function parseTime(text: string): number | undefined {
  const [, hours = '', minutes = ''] = TIME.exec(text) ?? []
  const at = Number(hours) * 60 + Number(minutes)
  return hours === '' || at > 24 * 60 ? undefined : at
}

/** Parses a range of hours such as `22:00-06:00`. */
export function parseHours(text: string): { from: number; until: number } | undefined {
  const [from, until, ...more] = text.split(/\s*[-–]\s*/).map(parseTime)
  return from === undefined || until === undefined || more.length > 0 ? undefined : { from, until }
}

/** Parses weekdays such as `mon-fri`, `sat,sun` or `fri-mon` into numbers, with 0 for Sunday. */
export function parseDays(text: string): readonly number[] | undefined {
  const days = new Set<number>()
  for (const part of text.toLowerCase().split(',')) {
    const [first, last = first, ...more] = part.trim().split('-').map(dayOf)
    if (first === undefined || last === undefined || first < 0 || last < 0 || more.length > 0)
      return undefined
    for (let day = first; ; day = (day + 1) % 7) {
      days.add(day)
      if (day === last) break
    }
  }
  return [...days].sort((a, b) => a - b)
}

const dayOf = (text: string): number => DAYS.findIndex((day) => day === text.trim())
