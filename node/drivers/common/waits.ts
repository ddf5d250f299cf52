/** Helpers for drivers: timeouts, polling, queues, and adapters from promises to callbacks. */
import { setTimeout as sleep } from 'node:timers/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { failed, ok, type Done } from '../../../protocols/outcome.ts'

export { turns } from '../../../storage/files/system/turns.ts'

/** The polling interval. It adds up to this much to a guest's start, its end, and the downtime of a move. */
export const POLL_MS = 5

/**
 * Passes a promise's result to `done`, always after this call has returned. `done` runs outside the promise chain, so
 * that an exception in it ends the process.
 */
export function answer<T>(work: Promise<T>, done: Done<T>): void {
  void work.then(
    (value) => setImmediate(() => done(ok(value))),
    (error: unknown) => setImmediate(() => done(failed(failureOf(error)))),
  )
}

/** Turns an async function into a method of a port, which takes the callback `done` as its last argument. */
export const withDone =
  <A extends unknown[], T>(work: (...args: A) => Promise<T>) =>
  (...args: [...A, Done<T>]): void =>
    answer(work(...(args.slice(0, -1) as A)), args.at(-1) as Done<T>)

/** Sleeps without keeping this process alive. Ends early when `signal` aborts. */
export const idle = (ms: number, signal?: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { ref: false, signal }).catch(() => {})

/** Polls `isOver`, and returns whether it became true within `limitMs`. */
export async function poll(limitMs: number, isOver: () => boolean | Promise<boolean>): Promise<boolean> {
  const endMs = performance.now() + limitMs
  while (!(await isOver())) {
    if (performance.now() > endMs) return false
    await sleep(POLL_MS)
  }
  return true
}

/**
 * Polls until `isOver` is true.
 * @throws GodwitError TIMEOUT after `afterMs`. The error names `what`.
 */
export async function waitFor(what: string, afterMs: number, isOver: () => Promise<boolean>): Promise<void> {
  if (!(await poll(afterMs, isOver))) throw new GodwitError({ code: 'TIMEOUT', what, afterMs })
}

/**
 * Runs `work` with a timeout that restarts whenever the work reports progress.
 * @throws GodwitError TIMEOUT after `afterMs` without progress. The work itself is not cancelled.
 */
export function within<T>(
  what: string,
  afterMs: number,
  work: (progressed: () => void) => Promise<T>,
): Promise<T> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => late.reject(new GodwitError({ code: 'TIMEOUT', what, afterMs })), afterMs)
  timer.unref()
  return Promise.race([work(() => timer.refresh()), late.promise]).finally(() => clearTimeout(timer))
}

/** Settles as `work` does, or rejects with the signal's reason. The work itself is not cancelled. */
export function unlessAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  const aborted = Promise.withResolvers<never>()
  const abort = (): void => aborted.reject(signal.reason)
  if (signal.aborted) abort()
  signal.addEventListener('abort', abort)
  return Promise.race([aborted.promise, work]).finally(() => signal.removeEventListener('abort', abort))
}

/**
 * Serialises the starts of each VM. Merging a guest's writes into a base file changes the VM's disk files through the
 * same queue (qemu/disks/merging/).
 */
export type Starts = <T>(vm: string, work: () => Promise<T>) => Promise<T>

/** Like `turns`, but with a separate serial queue for each key. */
export function turnsByKey<K>(): <T>(key: K, work: () => Promise<T>) => Promise<T> {
  const lasts = new Map<K, Promise<unknown>>()
  return (key, work) => {
    const result = (lasts.get(key) ?? Promise.resolve()).then(work)
    const last: Promise<unknown> = result
      .catch(() => {})
      .then(() => lasts.get(key) === last && lasts.delete(key))
    lasts.set(key, last)
    return result
  }
}

/**
 * Returns a queue that runs `width` pieces of work at once. Work that takes longer than `turnMs` continues, but frees
 * its slot.
 */
export function pacedTurns(width: number, turnMs: number): <T>(work: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = []
  let running = 0
  const passOn = (): void => {
    const next = waiting.shift()
    if (next === undefined) running--
    else next()
  }
  return async (work) => {
    if (running < width) running++
    else await new Promise<void>((resolve) => waiting.push(resolve))
    const result = Promise.try(work)
    void within('a turn', turnMs, () => result).then(passOn, passOn)
    return result
  }
}
