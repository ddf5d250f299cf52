/** How a driver waits: for its own promises, and for processes that send no event. */
import { setTimeout as sleep } from 'node:timers/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { failed, ok, type Done } from '../../../protocols/outcome.ts'

/** Starts, ends and the pause of a move are prolonged by up to this. */
export const POLL_MS = 5

/** Calls a port's `done` after the call has returned, and outside the promise, so that an exception in it ends the process. */
export function answer<T>(work: Promise<T>, done: Done<T>): void {
  void work.then(
    (value) => setImmediate(() => done(ok(value))),
    (error: unknown) => setImmediate(() => done(failed(failureOf(error)))),
  )
}

/** The same function as a method of a port, which takes `done` last. */
export const withDone =
  <A extends unknown[], T>(work: (...args: A) => Promise<T>) =>
  (...args: [...A, Done<T>]): void =>
    answer(work(...(args.slice(0, -1) as A)), args.at(-1) as Done<T>)

/** Sleeps without keeping this process alive. Ends early when `signal` aborts. */
export const idle = (ms: number, signal?: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { ref: false, signal }).catch(() => {})

/** @returns Whether `isOver` has become true within `limitMs`. */
export async function poll(limitMs: number, isOver: () => boolean | Promise<boolean>): Promise<boolean> {
  const endMs = performance.now() + limitMs
  while (!(await isOver())) {
    if (performance.now() > endMs) return false
    await sleep(POLL_MS)
  }
  return true
}

/** @throws GodwitError TIMEOUT, which names `what`. */
export async function waitFor(what: string, afterMs: number, isOver: () => Promise<boolean>): Promise<void> {
  if (!(await poll(afterMs, isOver))) throw new GodwitError({ code: 'TIMEOUT', what, afterMs })
}

/** Settles as `work` does. @throws GodwitError TIMEOUT when it has made no progress for `afterMs`. The work goes on. */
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

/** Settles as `work` does, or rejects with the signal's reason. The work goes on. */
export function unlessAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  const aborted = Promise.withResolvers<never>()
  const abort = (): void => aborted.reject(signal.reason)
  if (signal.aborted) abort()
  signal.addEventListener('abort', abort)
  return Promise.race([aborted.promise, work]).finally(() => signal.removeEventListener('abort', abort))
}

/** A queue: each piece of work begins when the one before has ended, however that was. */
export function turns(): <T>(work: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve()
  return (work) => {
    const result = last.then(work)
    last = result.catch(() => {})
    return result
  }
}

/** By VM. A merge changes the files of its disks in the same turns (qemu/disks/merging/). */
export type Starts = <T>(vm: string, work: () => Promise<T>) => Promise<T>

/** As `turns`, with a queue for each key that has work. */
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

/** A queue that runs `width` pieces of work at once. One that takes longer than `turnMs` goes on, but holds up no other. */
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
