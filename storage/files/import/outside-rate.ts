/**
 * Applies the operator's rate limits to traffic with servers outside the mesh, together with all other bulk traffic
 * (docs/internals/decisions/0015-rates.md). The peer owns the limits. Its threads and child processes ask before they
 * transfer bytes, one call at a time for each direction, and are told for how long they need not ask while there is no
 * limit.
 */
import type { Shaper } from '../../../protocols/libp2p/shaper.ts'
import { type Bucket, readyMs, take } from '../../../protocols/rate/bucket.ts'
import { OUTSIDE } from '../../../protocols/rate/caps.ts'
import { turns } from '../system/turns.ts'
import type { Handlers, ThreadCalls } from '../workers/thread-calls.ts'

type Transfer = { readonly direction: 'up' | 'down'; readonly bytes: number }

/**
 * How long a thread may transfer data without asking the peer for permission while there is no rate limit. The limits
 * themselves are read every 2 s.
 */
const UNLIMITED_MS = 1_000
/** Transfers below this size, such as requests and message headers, are sent at once and counted with the next block. */
const SMALL_BYTES = 1_400

/**
 * Returns the peer's handlers for a thread's rate limiters. `own` holds additional token buckets for that thread's
 * downloads.
 */
export const capHandlers = (
  shaper: Pick<Shaper, 'bucketsOf' | 'wait'>,
  own: readonly Bucket[] = [],
): Handlers => ({
  /** Answers when the bytes may be transferred, with the time in ms for which no call is needed. */
  pass: ({ direction, bytes }: Transfer) =>
    new Promise((resolve) => {
      const tryTransfer = (): void => {
        const buckets = [...shaper.bucketsOf(OUTSIDE)[direction], ...(direction === 'down' ? own : [])]
        if (buckets.length === 0) return resolve({ value: UNLIMITED_MS })
        const nowMs = performance.now()
        if (readyMs(buckets) > nowMs) return shaper.wait(buckets, tryTransfer)
        take(buckets, bytes, nowMs)
        resolve({ value: 0 })
      }
      tryTransfer()
    }),
})

/** Limits one direction of a thread's traffic, by asking the peer before each transfer. */
export class RateLimiter {
  readonly #ask: (bytes: number) => Promise<number>
  readonly #inTurn = turns()
  #unlimitedUntilMs = 0
  /** Bytes that were transferred and are not counted yet. */
  #uncountedBytes = 0

  constructor(calls: ThreadCalls, direction: Transfer['direction']) {
    this.#ask = (bytes) => calls.call<number>('pass', { direction, bytes } satisfies Transfer)
  }

  /** Returns true, and accounts for the bytes, if they may be transferred without waiting. */
  tryPass(bytes: number): boolean {
    if (performance.now() < this.#unlimitedUntilMs) return true
    if (bytes < SMALL_BYTES) this.#uncountedBytes += bytes
    return bytes < SMALL_BYTES
  }

  /** Resolves when the bytes may be transferred, in the order of the calls. */
  pass(bytes: number): Promise<void> {
    return this.#inTurn(async () => {
      if (this.tryPass(bytes)) return
      const counted = bytes + this.#uncountedBytes
      this.#uncountedBytes = 0
      this.#unlimitedUntilMs = performance.now() + (await this.#ask(counted))
    })
  }
}

/** Limiters for all traffic of a thread. */
export type RateLimiters = { readonly up: RateLimiter; readonly down: RateLimiter }

export const rateLimiters = (calls: ThreadCalls): RateLimiters => ({
  up: new RateLimiter(calls, 'up'),
  down: new RateLimiter(calls, 'down'),
})
