/**
 * Evaluates the health checks of a VM after it has moved (`vm move --check`). The move is good or bad by these rules:
 *
 *   first success   every check has to succeed once within a minute after the move, or within three if the guest had to boot
 *   failure         from then on none may fail for 10 s: a service that restarts is no reason to move back
 *   good            after the minute, once all have succeeded together for 10 s
 *
 * While the VM's host does not answer, a check has neither succeeded nor failed. After a minute of that the watch ends
 * without a result.
 */
const WATCH_MS = 60_000
const STEADY_MS = 10_000
const SILENT_MS = 60_000

type Check = {
  readonly text: string
  /** The reason why the check's last run failed, or empty if it succeeded. */
  why: string
  hasSucceeded: boolean
  /** The time of the check's first failure since its last success. */
  failingMs: number | undefined
}

export type Watch = {
  readonly startedMs: number
  /** The time within which each check must succeed for the first time. */
  readonly timeoutMs: number
  readonly checks: readonly Check[]
  heardMs: number
  /** The time since which all checks have been succeeding. */
  wellMs: number | undefined
}

type Verdict =
  | { readonly kind: 'open' }
  | { readonly kind: 'good' }
  | { readonly kind: 'bad'; readonly check: string; readonly why: string }
  /** The VM's host does not answer. */
  | { readonly kind: 'unknown' }

/** How the guest arrived: it kept running (`carried`), its new host booted it, or its new host could not start it. */
export type Arrival = 'carried' | 'booted' | 'failed'
const TIMEOUT_MS: Readonly<Record<Arrival, number>> = { carried: WATCH_MS, booted: 180_000, failed: 0 }

export const startWatch = (checks: readonly string[], arrival: Arrival, nowMs: number): Watch => ({
  startedMs: nowMs,
  timeoutMs: TIMEOUT_MS[arrival],
  checks: checks.map((text) => ({ text, why: '', hasSucceeded: false, failingMs: undefined })),
  heardMs: nowMs,
  wellMs: undefined,
})

/**
 * Records one round of check results, and returns the verdict. `results` has the reason for each failed check and an
 * empty string for each success. It is undefined if the VM's host did not answer.
 */
export function judge(watch: Watch, results: readonly string[] | undefined, nowMs: number): Verdict {
  const { checks, startedMs } = watch
  if (results === undefined) return { kind: nowMs - watch.heardMs >= SILENT_MS ? 'unknown' : 'open' }
  watch.heardMs = nowMs
  for (const [index, check] of checks.entries()) {
    check.why = results[index] ?? ''
    check.hasSucceeded ||= check.why === ''
    check.failingMs = check.why === '' ? undefined : (check.failingMs ?? nowMs)
  }
  const bad = checks.find((check) => hasFailed(watch, check, nowMs))
  if (bad !== undefined) return { kind: 'bad', check: bad.text, why: bad.why }
  watch.wellMs = checks.every(({ why }) => why === '') ? (watch.wellMs ?? nowMs) : undefined
  const isSteady = watch.wellMs !== undefined && nowMs - watch.wellMs >= STEADY_MS
  return { kind: isSteady && nowMs - startedMs >= WATCH_MS ? 'good' : 'open' }
}

function hasFailed({ timeoutMs, startedMs }: Watch, check: Check, nowMs: number): boolean {
  if (check.failingMs === undefined) return false
  const passedMs = nowMs - startedMs
  // A check that succeeds and fails by turns would never lead to a verdict, so watching the checks has a time limit.
  if (passedMs >= timeoutMs + WATCH_MS) return true
  return check.hasSucceeded ? nowMs - check.failingMs >= STEADY_MS : passedMs >= timeoutMs
}
