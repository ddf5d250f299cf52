/**
 * The keys of a site's policy, as operators write them; docs/reference/policy.md is printed from it. The log holds only
 * the keys that were written, so the other keys follow the defaults of the running version (site-policy.ts).
 */
import { z } from 'zod'
import { parseHours, parseRate } from '../../../protocols/rate/schedule.ts'
import { parseSpan } from '../../vm/protection/protection.ts'
import { DEFAULT_POLICY } from '../planner/policy.ts'

export const MODES = ['recommend', 'confirm', 'auto'] as const
/** The largest daily budget of moves. The budget is counted from a day's plans, so the log must keep all of them. */
const MOVES_PER_DAY_MAX = 1_000

export const msOf = (text: string): number => parseSpan(text)?.ms ?? Number.NaN

/** Parses a share. `80%`, `80` and `0.8` mean the same. */
function shareOf(text: string): number {
  const [, digits, sign] = /^(\d{1,3}(?:\.\d{1,4})?)\s?(%?)$/.exec(text.trim()) ?? []
  return Number(digits) / (sign === '' && Number(digits) <= 2 ? 1 : 100)
}

export const percentOf = (share: number): string => `${Number((share * 100).toFixed(2))}%`

const text = (isValid: (text: string) => boolean, how: string) =>
  z.string().max(32).refine(isValid, `must be ${how}`).optional()
const duration = (min: string, max: string) =>
  text(
    (typed) => msOf(typed) >= msOf(min) && msOf(typed) <= msOf(max),
    `a duration from ${min} to ${max}, with one unit: 30s, 10m, 2h`,
  ).meta({ title: `${min} to ${max}` })
const share = text(
  (typed) => shareOf(typed) >= 0.01 && shareOf(typed) <= 2,
  'a share from 1% to 200%: 80%',
).meta({ title: '1% to 200%' })
/** The accepted spellings of booleans. YAML 1.2 reads words such as `yes` and `on` as text. */
const SWITCHES: Readonly<Record<string, boolean>> = {
  yes: true,
  on: true,
  1: true,
  no: false,
  off: false,
  0: false,
  true: true,
  false: false,
}
const toggle = z
  .preprocess(
    (value) =>
      typeof value === 'string' || typeof value === 'number'
        ? (SWITCHES[String(value).toLowerCase()] ?? value)
        : value,
    z.boolean(),
  )
  .optional()

type Thresholds = Partial<Record<'notice' | 'move' | 'wake', string | undefined>>

/**
 * Returns the three load thresholds. The default of a threshold that the policy omits is adjusted to stay in order with
 * the thresholds that it sets.
 */
export function thresholdsOf(written: Thresholds = {}): Record<`${keyof Thresholds}Above`, number> {
  const [notice, move, wake] = [written.notice, written.move, written.wake].map((each) =>
    each === undefined ? undefined : shareOf(each),
  )
  const moveAbove = move ?? Math.min(wake ?? Infinity, Math.max(notice ?? 0, DEFAULT_POLICY.moveAbove))
  return {
    noticeAbove: notice ?? Math.min(moveAbove, DEFAULT_POLICY.noticeAbove),
    moveAbove,
    wakeAbove: wake ?? Math.max(moveAbove, DEFAULT_POLICY.wakeAbove),
  }
}

export const policyKeys = z.strictObject({
  mode: z
    .enum(MODES)
    .optional()
    .describe(
      '`recommend` reports steps; `confirm` asks an operator to accept them; `auto` carries them out, within `movesPerDay` and `hours`',
    ),
  thresholds: z
    .strictObject({
      notice: share.describe('above it the load is reported'),
      move: share.describe('above it VMs move'),
      wake: share.describe('above it a sleeping host is woken'),
    })
    .refine((written) => {
      const { moveAbove, noticeAbove, wakeAbove } = thresholdsOf(written)
      return !(noticeAbove > moveAbove || moveAbove > wakeAbove)
    }, 'must not fall from notice to move to wake')
    .optional()
    .describe("what the VMs of a host need of its CPUs, its memory or its disks' speed"),
  lasts: duration('10s', '12h').describe('how long load has to last before it counts'),
  window: duration('30s', '24h').describe('how much recorded load is judged'),
  rest: duration('10s', '7d').describe('how long a VM stays after a move'),
  diskSpeed: text((typed) => parseRate(typed) !== undefined, 'a rate: 200MB/s').meta({
    title: 'a rate',
    description: 'what the disks of a host can read and write',
  }),
  spare: toggle.describe('keep and make room for the VMs of any one host on the others'),
  sleep: toggle.describe('hosts that are not needed sleep'),
  sleepAfter: duration('10s', '24h').describe('for how long the other hosts must have been enough'),
  even: toggle.describe('also move VMs until hosts have committed equal shares of their memory and CPUs'),
  coldMoves: toggle.describe('also move guests that cannot keep running, which restarts them'),
  movesPerDay: z
    .int()
    .min(0)
    .max(MOVES_PER_DAY_MAX)
    .optional()
    .describe('the budget of automatic moves in any 24 hours, failed ones included'),
  hours: text(
    (typed) => typed === 'always' || typed === 'cheapest' || parseHours(typed) !== undefined,
    'always, cheapest, or two times of the day: 22:00-06:00',
  ).meta({
    title: '`always`, `cheapest` or `22:00-06:00`',
    description:
      'when automatic steps start; `cheapest`: in the six hours of each day with the lowest `prices`',
  }),
  prices: z
    .strictObject({
      unit: z.string().trim().min(1).max(32).describe('such as `EUR/kWh` or `gCO2/kWh`'),
      hourly: z
        .array(z.number().min(-1e9).max(1e9))
        .refine(({ length }) => length === 24 || length === 168, {
          error: ({ input }) =>
            `must have 24 or 168 numbers, not ${(input as unknown[]).length}; write decimals with a point: 0.25`,
        })
        .meta({ title: '24 or 168 numbers', description: 'from midnight, or from Monday 00:00' }),
    })
    .optional()
    .describe('price or carbon of power at this site'),
})

export const writtenPolicy = policyKeys
  .refine(({ hours, prices }) => hours !== 'cheapest' || prices !== undefined, {
    path: ['hours'],
    error: 'cheapest needs the key prices',
  })
  .refine(({ lasts, window = '' }) => !(msOf(window) < msOf(lasts ?? '')), {
    path: ['window'],
    error: 'must be at least as long as lasts',
  })

export type WrittenPolicy = z.output<typeof policyKeys>
