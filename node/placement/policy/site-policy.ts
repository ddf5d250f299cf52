/**
 * Computes the policy in force at a site: the written keys (schema.ts), completed with defaults and converted to the
 * planner's settings.
 */
import { isActive, parseHours, parseRate, type WallTime } from '../../../protocols/rate/schedule.ts'
import { derived } from '../../state/mesh-index.ts'
import type { SiteState } from '../../state/site.ts'
import { DEFAULT_POLICY, type Goal, GOALS, type Policy } from '../planner/policy.ts'
import { msOf, percentOf, policyKeys, thresholdsOf, type WrittenPolicy } from './schema.ts'

export type Prices = NonNullable<WrittenPolicy['prices']>

export type SitePolicy = {
  readonly mode: NonNullable<WrittenPolicy['mode']>
  readonly spare: boolean
  readonly sleep: boolean
  readonly coldMoves: boolean
  readonly movesPerDay: number
  readonly hours: string
  readonly prices: Prices | undefined
  /** The time that one load value covers, which is also the time between two planning rounds of the leader. */
  readonly stepMs: number
  readonly planner: Policy
}

/**
 * The default budget of moves. A busy site of 40 VMs needs about one move a day; emptying a host for its sleep needs a
 * dozen.
 */
const MOVES_PER_DAY = 24
/** The time steps of the two finer resolutions of the load history (node/rpc/history-tiers.ts). */
const STEP_MS_MIN = 10_000
const STEP_MS_MAX = 300_000
/** The most values in one load series. The planner's work grows with this number. */
const VALUES_MAX = 288
/**
 * If the policy's `lasts`, the time after which load counts as sustained, is below `belowMs`, the other delays default
 * to a multiple of `lasts`. An operator who wants load judged so quickly does not want long delays elsewhere.
 */
const QUICK = { belowMs: 300_000, times: 4 }
const CHEAPEST_HOURS = 6

export function resolved(written: WrittenPolicy): SitePolicy {
  const {
    coldMoves = false,
    even = false,
    hours = 'always',
    mode = 'recommend',
    movesPerDay = MOVES_PER_DAY,
    prices,
    sleep = false,
    spare = DEFAULT_POLICY.keepsSpare,
  } = written
  const [lasts, window, rest, sleepAfter] = [
    written.lasts,
    written.window,
    written.rest,
    written.sleepAfter,
  ].map((text) => (text === undefined ? undefined : msOf(text)))
  const lastsMs = lasts ?? Math.min(DEFAULT_POLICY.lastsMs, window ?? Infinity)
  const quickMs = lastsMs < QUICK.belowMs ? QUICK.times * lastsMs : undefined
  const sleepAfterMs = sleepAfter ?? quickMs ?? DEFAULT_POLICY.sleepAfterMs
  // Choose the time step so that each period over which load is judged has at least two values if possible, and always
  // fits into one series.
  const judged = sleep ? [lastsMs, sleepAfterMs] : [lastsMs]
  const steps = Math.max(
    Math.floor(Math.min(...judged) / 2 / STEP_MS_MIN),
    Math.ceil(Math.max(...judged) / VALUES_MAX / STEP_MS_MIN),
  )
  const stepMs = Math.min(STEP_MS_MAX, steps * STEP_MS_MIN)
  const asked: Partial<Record<Goal, boolean>> = { spare, power: sleep, evenness: even }
  const planner = {
    ...DEFAULT_POLICY,
    ...thresholdsOf(written.thresholds),
    goals: GOALS.filter((goal) => asked[goal] ?? DEFAULT_POLICY.goals.includes(goal)),
    keepsSpare: spare,
    lastsMs,
    windowMs: Math.min(VALUES_MAX * stepMs, Math.max(window ?? DEFAULT_POLICY.windowMs, ...judged)),
    restMs: rest ?? quickMs ?? DEFAULT_POLICY.restMs,
    sleepAfterMs,
    diskBytesPerSecond: parseRate(written.diskSpeed ?? '') ?? DEFAULT_POLICY.diskBytesPerSecond,
  }
  return { mode, spare, sleep, coldMoves, movesPerDay, hours, prices, stepMs, planner }
}

/**
 * Parses a stored policy, leaving out keys of a later release. An unreadable policy becomes the default policy, which
 * only recommends.
 */
export function writtenOf(stored = '{}'): WrittenPolicy {
  try {
    return policyKeys.strip().parse(JSON.parse(stored))
  } catch {
    return {}
  }
}

const NONE = { text: '{}' }
const ofVersion = derived(({ text }: { readonly text: string }) => resolved(writtenOf(text)))

export const policyOf = ({ policies }: Pick<SiteState, 'policies'>): SitePolicy =>
  ofVersion(policies?.at(-1) ?? NONE)

/** Returns the policy with every key, as an operator would write it. */
export function spelledOut({
  coldMoves,
  hours,
  mode,
  movesPerDay,
  planner,
  prices,
  sleep,
  spare,
}: SitePolicy): WrittenPolicy {
  return {
    mode,
    thresholds: {
      notice: percentOf(planner.noticeAbove),
      move: percentOf(planner.moveAbove),
      wake: percentOf(planner.wakeAbove),
    },
    lasts: spanText(planner.lastsMs),
    window: spanText(planner.windowMs),
    rest: spanText(planner.restMs),
    diskSpeed: `${Number((planner.diskBytesPerSecond / 1e6).toFixed(3))}MB/s`,
    spare,
    sleep,
    sleepAfter: spanText(planner.sleepAfterMs),
    even: planner.goals.includes('evenness'),
    coldMoves,
    movesPerDay,
    hours,
    ...(prices && { prices }),
  }
}

const spanText = (ms: number): string =>
  ms % 3_600_000 === 0 ? `${ms / 3_600_000}h` : ms % 60_000 === 0 ? `${ms / 60_000}m` : `${ms / 1_000}s`

/** Returns the price at a time in the site's time zone. A weekly table begins on Monday. */
export const priceAt = ({ hourly }: Prices, { day, minute }: WallTime): number =>
  hourly[(((day + 6) % 7) * 24 + Math.floor(minute / 60)) % hourly.length] ?? 0

/**
 * Whether the site's policy lets automatic steps of the placement planner start at this time. `at` is called only if it
 * matters, because a time zone has to be loaded.
 */
export function isOpen({ hours, prices }: SitePolicy, at: () => WallTime): boolean {
  const window = parseHours(hours)
  if (window !== undefined) return isActive(window, at())
  if (hours !== 'cheapest' || prices === undefined) return true
  const now = at()
  const today = Array.from({ length: 24 }, (_, hour) => priceAt(prices, { day: now.day, minute: hour * 60 }))
  const price = priceAt(prices, now)
  const cheaper = today.filter((each) => each < price).length
  // The day's highest price does not count as cheap, so a tariff with four cheap hours does not allow automatic steps
  // in the other twenty.
  return cheaper === 0 || (cheaper < CHEAPEST_HOURS && price < Math.max(...today))
}
