/**
 * The monthly traffic budgets of sites in the mesh's log. Each peer that has a budget reports its state, which changes
 * a few times a month. The byte counts stay in the peer's site. The functions are pure.
 */
import { integer, type Of, oneOf, record } from '../../protocols/shape.ts'

/**
 * The states of a budget, the worst last. `short` means that the forecast exceeds the budget, and `low` that most of
 * the budget is used.
 */
const BUDGET_STATES = ['enough', 'short', 'low', 'spent'] as const
export type BudgetState = (typeof BUDGET_STATES)[number]

/** A peer's report of its budget. Billing months begin on `day`, and the current month ends at `untilMs`. */
export const budgetReport = record({
  bytes: integer(1, Number.MAX_SAFE_INTEGER),
  day: integer(1, 28),
  state: oneOf(...BUDGET_STATES),
  untilMs: integer(0, 2 ** 48),
})
export type BudgetReport = Of<typeof budgetReport>

const LOW_SHARE = 0.8
/**
 * A forecast that was over the budget must fall to this share of it before the state returns to `enough`. Each change
 * of state costs a log entry and an alert.
 */
const ENOUGH_AGAIN_SHARE = 0.9
/**
 * A peer's report on its traffic budget expires this long after the end of its month. A peer reports the new month by
 * its own clock. If it has not done so by then, it is down, and its old report must not hold data transfers back.
 */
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

/**
 * Returns which of the traffic budget reports of a site's peers counts for the site: the worst state, and then the
 * smallest budget.
 */
export const worstOf = (reports: readonly BudgetReport[]): BudgetReport | undefined =>
  reports.toSorted(
    (a, b) => BUDGET_STATES.indexOf(b.state) - BUDGET_STATES.indexOf(a.state) || a.bytes - b.bytes,
  )[0]
