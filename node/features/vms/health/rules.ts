/**
 * Decides when the guest of one VM is checked, when it counts as unhealthy, and when it is restarted.
 *
 *     starting ── a success ──▶ healthy ◀──▶ unhealthy ── back-off ──▶ restart ──▶ starting
 *         └── failures after the start period ──▶ ┘ └── the last restart is used up ──▶ given-up
 *
 * Invariant: a guest that is held up by its host or an operator is not restarted, and no check that failed meanwhile
 * counts.
 */
import type { HealthMark } from '../../../../protocols/health.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { HealthRule } from '../../../vm/health.ts'

/** The backoff before the second restart, which doubles for each later restart. The first restart does not wait. */
const BACKOFF_MS = { first: 30_000, last: 600_000 }
/**
 * The shutdown timeout of a restart. It is short, because a hung guest ignores its power button and is down until it is
 * killed.
 */
const SHUTDOWN_MS = 30_000
/** The time in good health after which the count of restarts is reset. */
const STEADY_MS = 600_000

/** The interval of the extra tries while something waits for a guest's first success. Their failures do not count. */
const AWAITED_MS = 1_000

const WATCHDOG = 'its watchdog has fired'

/** The currently observed state of a guest. */
export type Sight = {
  /** The id of the guest's process. */
  readonly guest: number
  /**
   * The guest's run state. `stopping` means that it was asked to shut down, and `fired` that its watchdog has stopped
   * it.
   */
  readonly state: 'running' | 'paused' | 'stopping' | 'fired'
  /**
   * Whether the host may be slowing the guest: it is being moved or captured, waits for its synchronous copy, or is
   * about to be changed.
   */
  readonly isHeldUp: boolean
}

/** The part of a guest's health state that is stored on disk, and survives a restart of the peer. */
export type Kept = {
  guest: number
  restarts: number
  /** The phase of a guest's health monitoring. `ending` means that the guest is being stopped for a restart. */
  phase: 'watching' | 'ending' | 'given-up'
}

export type Watch = Kept & {
  seenMs: number
  /** The time for which the guest has run without being held up by its host. */
  ranMs: number
  failures: number
  why: string
  hasSucceeded: boolean
  /** The time since which no health check has failed. */
  wellMs: number | undefined
  /** The time since which the guest is unhealthy. */
  illMs: number | undefined
  tryAtMs: number
  triedMs: number
  /** The run of the checks that is in progress. `counts` is true if nothing has held the guest up since the run began. */
  attempt: { counts: boolean } | undefined
  killAtMs: number | undefined
}

export type Event =
  | { readonly kind: 'tick' }
  /** The guest's health checks have run. `why` is the reason of the first failed check, or empty if all have passed. */
  | { readonly kind: 'tried'; readonly why: string }
  /** The host has refused to begin the restart. */
  | { readonly kind: 'refused' }

export type Effect =
  | { readonly kind: 'try' | 'shut-down' | 'kill' | 'healthy' }
  | { readonly kind: 'unhealthy' | 'restarted' | 'given-up'; readonly why: string }

/**
 * Starts to watch a guest.
 * @param before The stored state of the same VM. Its count of restarts carries over to the same guest, and to the guest
 * that a health restart has started. Any other guest was started by an operator, a move or a boot, and its count begins
 * at 0.
 */
export function newWatch(guest: number, before: Kept | undefined, nowMs: number): Watch {
  const isSame = before?.guest === guest
  const phase = isSame ? before.phase : 'watching'
  return {
    guest,
    restarts: isSame || before?.phase === 'ending' ? before.restarts : 0,
    phase,
    seenMs: nowMs,
    ranMs: 0,
    failures: 0,
    why: phase === 'watching' ? '' : 'its checks fail',
    hasSucceeded: false,
    wellMs: undefined,
    illMs: phase === 'watching' ? undefined : nowMs,
    tryAtMs: nowMs,
    triedMs: nowMs,
    attempt: undefined,
    killAtMs: undefined,
  }
}

export function step(watch: Watch, event: Event, sight: Sight, rule: HealthRule, nowMs: number): Effect[] {
  const isFree = sight.state === 'running' && !sight.isHeldUp
  if (isFree) watch.ranMs += nowMs - watch.seenMs
  else if (watch.attempt !== undefined) watch.attempt.counts = false
  watch.seenMs = nowMs
  if (event.kind === 'refused') {
    Object.assign(watch, { phase: 'watching', restarts: watch.restarts - 1, killAtMs: undefined })
    return []
  }
  if (watch.phase === 'ending') return end(watch, sight, nowMs)
  if (event.kind === 'tried') return tried(watch, event.why, rule, nowMs)
  if (sight.state === 'fired') return fired(watch, sight, nowMs)
  // Without checks, a guest counts as healthy for as long as its watchdog does not fire.
  if (rule.checks.length === 0) return isFree ? succeeded(watch, nowMs) : []
  const isDue = nowMs >= watch.tryAtMs
  const isAwaited = rule.isAwaited === true && !watch.hasSucceeded && watch.illMs === undefined
  const isWanted = isDue || (isAwaited && nowMs >= watch.triedMs + AWAITED_MS)
  if (sight.state !== 'running' || watch.attempt !== undefined || !isWanted) return []
  watch.attempt = { counts: isFree && isDue }
  watch.triedMs = nowMs
  if (isDue) watch.tryAtMs = nowMs + rule.intervalMs
  return [{ kind: 'try' }]
}

export function markOf({ hasSucceeded, illMs, phase, restarts, why }: Watch): HealthMark {
  const well = hasSucceeded ? 'healthy' : 'starting'
  const state = phase === 'given-up' ? phase : illMs === undefined ? well : 'unhealthy'
  return { state, why: state === 'healthy' ? '' : why, restarts }
}

/**
 * Handles the result of the checks. Only a fresh failure causes a restart, so a guest that has recovered during the
 * backoff keeps running.
 */
function tried(watch: Watch, why: string, rule: HealthRule, nowMs: number): Effect[] {
  const counts = watch.attempt?.counts === true
  watch.attempt = undefined
  if (why === '') return succeeded(watch, nowMs)
  if (!counts) return []
  Object.assign(watch, { why, wellMs: undefined })
  const isStarting = !watch.hasSucceeded && watch.illMs === undefined && watch.ranMs < rule.startPeriodMs
  if (isStarting || ++watch.failures < rule.failures) return []
  const effects = fallIll(watch, nowMs)
  if (watch.restarts < rule.restarts) return [...effects, ...restart(watch, 'shut-down', nowMs)]
  if (rule.restarts === 0 || watch.phase === 'given-up') return effects
  watch.phase = 'given-up'
  return [...effects, { kind: 'given-up', why }]
}

function succeeded(watch: Watch, nowMs: number): Effect[] {
  const isNews = watch.illMs !== undefined || (!watch.hasSucceeded && watch.restarts > 0)
  Object.assign(watch, { phase: 'watching', failures: 0, why: '', hasSucceeded: true, illMs: undefined })
  watch.wellMs ??= nowMs
  if (nowMs - watch.wellMs >= STEADY_MS) watch.restarts = 0
  return isNews ? [{ kind: 'healthy' }] : []
}

/**
 * Restarts a guest that its watchdog has stopped. The limit on restarts does not apply, because such a guest cannot
 * recover by itself.
 */
function fired(watch: Watch, { isHeldUp }: Sight, nowMs: number): Effect[] {
  Object.assign(watch, { phase: 'watching', why: WATCHDOG, wellMs: undefined })
  return [...fallIll(watch, nowMs), ...(isHeldUp ? [] : restart(watch, 'kill', nowMs))]
}

function fallIll(watch: Watch, nowMs: number): Effect[] {
  if (watch.illMs !== undefined) return []
  watch.illMs = nowMs
  return [{ kind: 'unhealthy', why: watch.why }]
}

function restart(watch: Watch, kind: 'kill' | 'shut-down', nowMs: number): Effect[] {
  const { illMs = nowMs, restarts, why } = watch
  const waitMs = restarts === 0 ? 0 : backoffMs(BACKOFF_MS.first, BACKOFF_MS.last, restarts - 1)
  if (nowMs - illMs < waitMs) return []
  Object.assign(watch, { phase: 'ending', restarts: restarts + 1, killAtMs: nowMs + SHUTDOWN_MS })
  return [{ kind }, { kind: 'restarted', why }]
}

function end(watch: Watch, { isHeldUp, state }: Sight, nowMs: number): Effect[] {
  const { killAtMs } = watch
  if (isHeldUp || state === 'paused' || nowMs < (killAtMs ?? nowMs)) return []
  watch.killAtMs = nowMs + SHUTDOWN_MS
  // If `killAtMs` is unset, an earlier process of this peer began the restart. This process must request it again, or
  // the guest would stay off after its shutdown.
  return [{ kind: killAtMs === undefined && state !== 'fired' ? 'shut-down' : 'kill' }]
}
