/**
 * When the guest of one VM is checked, when it counts as unhealthy, and when it is restarted.
 *
 *     starting ── a success ──▶ healthy ◀──▶ unhealthy ── back-off ──▶ restart ──▶ starting
 *         └── failures after the start period ──▶ ┘ └── the last restart is used up ──▶ given-up
 *
 * Invariant: a guest that is held up by its host or an operator is not restarted, and no check that failed meanwhile counts.
 */
import type { HealthMark } from '../../../../protocols/health.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { HealthRule } from '../../../vm/health.ts'

/** Before the second restart, and doubled for each later one. The first does not wait. */
const BACKOFF_MS = { first: 30_000, last: 600_000 }
/** A guest that hangs does not react to its power button, and is down until it is killed. */
const SHUTDOWN_MS = 30_000
/** After this long in good health, earlier restarts no longer count. */
const STEADY_MS = 600_000

const WATCHDOG = 'its watchdog has fired'

/** The guest as it is now. */
export type Sight = {
  /** Its process. */
  readonly guest: number
  /** `stopping`: it was asked to shut down. `fired`: its watchdog has stopped it. */
  readonly state: 'running' | 'paused' | 'stopping' | 'fired'
  /** It moves, is captured, waits for its synchronous copy, or its host is about to change it. */
  readonly isHeldUp: boolean
}

/** What outlives the peer's process. */
export type Kept = {
  guest: number
  restarts: number
  /** `ending`: this guest is being ended for a restart. */
  phase: 'watching' | 'ending' | 'given-up'
}

export type Watch = Kept & {
  seenMs: number
  /** For how long the guest has run without being held up. */
  ranMs: number
  failures: number
  why: string
  hasSucceeded: boolean
  /** Since when no check has failed. */
  wellMs: number | undefined
  /** Since when it is unhealthy. */
  illMs: number | undefined
  tryAtMs: number
  /** The try in progress. `counts`: nothing has held the guest up since it began. */
  attempt: { counts: boolean } | undefined
  killAtMs: number | undefined
}

export type Event =
  | { readonly kind: 'tick' }
  /** `why`: why the first check that failed did so; empty when all succeeded. */
  | { readonly kind: 'tried'; readonly why: string }
  /** The host has not begun the restart. */
  | { readonly kind: 'refused' }

export type Effect =
  | { readonly kind: 'try' | 'shut-down' | 'kill' | 'healthy' }
  | { readonly kind: 'unhealthy' | 'restarted' | 'given-up'; readonly why: string }

/**
 * @param before Of the same VM. Its restarts count on for the same guest, and for the one that a restart has brought. Any other guest is
 * the work of an operator, a move or a boot, and has all restarts again.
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
  // Without checks a guest is well for as long as its watchdog is silent.
  if (rule.checks.length === 0) return isFree ? succeeded(watch, nowMs) : []
  if (sight.state !== 'running' || watch.attempt !== undefined || nowMs < watch.tryAtMs) return []
  watch.attempt = { counts: isFree }
  watch.tryAtMs = nowMs + rule.intervalMs
  return [{ kind: 'try' }]
}

export function markOf({ hasSucceeded, illMs, phase, restarts, why }: Watch): HealthMark {
  const well = hasSucceeded ? 'healthy' : 'starting'
  const state = phase === 'given-up' ? phase : illMs === undefined ? well : 'unhealthy'
  return { state, why: state === 'healthy' ? '' : why, restarts }
}

/** A restart follows only from a failure that was just seen, so a guest that has recovered during the back-off stays. */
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

/** The limit does not apply: a guest that its watchdog has stopped cannot recover by itself. */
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
  // Without a time an earlier process of the peer has begun it. This one has to ask again, or the guest would stay off after its shutdown.
  return [{ kind: killAtMs === undefined && state !== 'fired' ? 'shut-down' : 'kill' }]
}
