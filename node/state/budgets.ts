/**
 * What the mesh's log says of the monthly budgets of sites. Each peer that has one reports how it stands, a few times in a month; the
 * counts themselves stay in its site. Pure.
 */
import { integer, type Of, oneOf, record } from '../../protocols/shape.ts'

/** The worst comes last. `short`: by the forecast it ends before the month. `low`: most of it is used. */
const BUDGET_STATES = ['enough', 'short', 'low', 'spent'] as const
export type BudgetState = (typeof BUDGET_STATES)[number]

/** Its month begins on `day`, and the present one ends at `untilMs`. */
export const budgetReport = record({
  bytes: integer(1, Number.MAX_SAFE_INTEGER),
  day: integer(1, 28),
  state: oneOf(...BUDGET_STATES),
  untilMs: integer(0, 2 ** 48),
})
export type BudgetReport = Of<typeof budgetReport>

const LOW_SHARE = 0.8
/** A forecast that was over the budget has to fall to this share of it. Each change is an entry in the log, and an alert. */
const ENOUGH_AGAIN_SHARE = 0.9
/** A peer reports the new month by its own clock. If it has not after this time, it is down, and holds nothing back any more. */
const OUTDATED_MS = 3_600_000

export function budgetState(
  bytes: number,
  {
    totalBytes,
    forecastBytes = 0,
  }: { readonly totalBytes: number; readonly forecastBytes?: number | undefined },
  before: BudgetState | undefined,
): BudgetState {
  if (totalBytes >= bytes) return 'spent'
  if (totalBytes >= LOW_SHARE * bytes) return 'low'
  return forecastBytes > (before === 'short' ? ENOUGH_AGAIN_SHARE : 1) * bytes ? 'short' : 'enough'
}

export const isCurrent = ({ untilMs }: BudgetReport, wallMs: number): boolean =>
  wallMs < untilMs + OUTDATED_MS

/** Of the reports of one site, the one that holds. */
export const worstOf = (reports: readonly BudgetReport[]): BudgetReport | undefined =>
  reports.toSorted(
    (a, b) => BUDGET_STATES.indexOf(b.state) - BUDGET_STATES.indexOf(a.state) || a.bytes - b.bytes,
  )[0]
