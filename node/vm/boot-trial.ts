/**
 * Decides whether a guest has booted, for drills, rollouts and `godwit wait`. A caller looks at the guest every few
 * seconds, and passes each look to `judgeBoot`.
 *
 *   silent ── a sign ──▶ starting ── the sign lasts for HOLD_MS ──▶ booted
 *     │  ▲                  │                                         │
 *     │  └──────────────────┴──── the sign ends, or a reset ──────────┘
 *     └── a dead end that lasts for DEAD_END_MS ──▶ failed
 *
 * Invariant: only something that a running system does is a sign. Firmware asks for boot servers, and a boot loader
 * writes to disks and consoles, so neither traffic nor a write counts.
 */

/** The signs of life, with the words that name each. */
export const SIGNS = {
  check: 'its checks pass',
  agent: 'its agent answers',
  balloon: 'its kernel reports its use of memory',
  process: 'its process stays up',
} as const

/** The places from which a guest does not get on by itself. */
export const DEAD_ENDS = {
  firmware: 'its firmware finds nothing to boot',
  'boot-loader': 'its boot loader has stopped at its prompt',
  initramfs: 'it has stopped at the prompt of its initramfs',
  panic: 'its kernel has panicked',
} as const

type Sign = keyof typeof SIGNS
export type DeadEnd = keyof typeof DEAD_ENDS

/** A `Life` holds what one look at a running guest has found. */
export type Life = {
  /** Names the guest's present boot. It changes with each start and each reset. */
  readonly boot: string
  readonly sign?: Sign | undefined
  readonly deadEnd?: DeadEnd | undefined
}

/** A sign counts once it has lasted this long, because a kernel that panics late in its boot gives signs at first. */
export const HOLD_MS = 20_000
/** A sign still lasts after looks that have missed it for this long, because a busy guest answers late. */
const LAPSE_MS = 10_000
/** A dead end counts once it has lasted this long, because a script of the firmware prints its prompt too. */
const DEAD_END_MS = 4_000

export type BootTrial = {
  readonly state: 'silent' | 'starting' | 'booted' | 'failed'
  /** Names the sign or the dead end, or says that there is no sign. */
  readonly why: string
  /** Whether the guest has given a sign in this trial, also before a reset. */
  readonly hasGivenSign: boolean
  /** Whether the last look has found another boot than the look before it. */
  readonly wasReset: boolean
  readonly boot: string
  readonly sign?: { readonly kind: Sign; readonly sinceMs: number; readonly missedMs?: number }
  readonly deadEndSinceMs?: number
}

/** Adds the result of a guest's checks to a look. No other sign counts while a check fails. */
export const withChecks = ({ boot, deadEnd }: Life, havePassed: boolean): Life =>
  havePassed ? { boot, sign: 'check' } : { boot, deadEnd }

export function judgeBoot(before: BootTrial | undefined, life: Life, nowMs: number): BootTrial {
  const { boot, deadEnd, sign: kind } = life
  const same = before?.boot === boot ? before : undefined
  const hasGivenSign = kind !== undefined || before?.hasGivenSign === true
  const known = { boot, hasGivenSign, wasReset: before !== same }
  if (kind !== undefined) {
    const sinceMs = same?.sign?.sinceMs ?? nowMs
    const state = nowMs - sinceMs >= HOLD_MS ? 'booted' : 'starting'
    return { ...known, state, why: SIGNS[kind], sign: { kind, sinceMs } }
  }
  if (deadEnd !== undefined) {
    const deadEndSinceMs = same?.deadEndSinceMs ?? nowMs
    const state = nowMs - deadEndSinceMs >= DEAD_END_MS ? 'failed' : 'silent'
    return { ...known, state, why: DEAD_ENDS[deadEnd], deadEndSinceMs }
  }
  const sign = same?.sign && { missedMs: nowMs, ...same.sign }
  if (sign !== undefined && nowMs - sign.missedMs < LAPSE_MS)
    return { ...known, state: 'starting', why: SIGNS[sign.kind], sign }
  const why = hasGivenSign ? 'it has stopped giving a sign of life' : 'it gives no sign of life'
  return { ...known, state: 'silent', why }
}
