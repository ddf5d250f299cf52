/** Reads operations from the peer for the page that is open. A hidden browser tab reads nothing, because links may be metered. */
import { signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import type { Answer, Given } from '../../../rpc/operations.ts'
import type { ReadName } from '../../model/actions.ts'
import type { ReadAnswer } from '../../model/messages.ts'

/** The last value stays when a later attempt fails, so that a page can show it with its age. */
export type Reading<T> = { readonly value?: T; readonly readAtMs?: number; readonly error?: string }

/** The usual time between two reads, and the time for reads that ask many peers or a repository. */
export const OFTEN_MS = 5_000
export const SELDOM_MS = 60_000
/** The time before a read is repeated that the peer would refuse again, for example because it is too old. */
const REFUSED_MS = 5 * SELDOM_MS
const KEPT_MAX = 100

/** Counts the commands that have ended. Everything on the page is read again after each. */
export const commandsEnded = signal(0)

const kept = new Map<string, Reading<unknown>>()

class LastingRefusal extends Error {}

export async function fetchAnswer<T>(path: string, abort?: AbortSignal): Promise<T> {
  const { error, isLasting, value } = await fetch(path, { signal: abort ?? null })
    .then((response) => response.json() as Promise<ReadAnswer<T>>)
    .catch(() => Promise.reject(new Error('godwit ui does not answer')))
  if (error !== undefined) throw isLasting ? new LastingRefusal(error) : new Error(error)
  return value
}

export const read = <M extends ReadName>(
  method: M,
  params: Given<M>,
  abort?: AbortSignal,
): Promise<Answer<M>> =>
  fetchAnswer(`read/${method}?params=${encodeURIComponent(JSON.stringify(params))}`, abort)

/** Reads an operation again and again. With `false` for its parameters, nothing is read. */
export const useRead = <M extends ReadName>(
  method: M,
  params: Given<M> | false,
  everyMs = OFTEN_MS,
): Reading<Answer<M>> =>
  usePolled(
    params !== false && JSON.stringify([method, params]),
    (abort) => read(method, params as Given<M>, abort),
    everyMs,
  )

/** @param key Identifies what `load` reads. */
export function usePolled<T>(
  key: string | false,
  load: (abort: AbortSignal) => Promise<T>,
  everyMs: number,
): Reading<T> {
  const [, redraw] = useState<object>()
  useEffect(() => {
    if (key === false) return undefined
    const ending = new AbortController()
    let timer = 0
    const poll = async (): Promise<void> => {
      if (document.hidden)
        return document.addEventListener('visibilitychange', () => void poll(), {
          once: true,
          signal: ending.signal,
        })
      let pauseMs = everyMs
      const reading = await load(ending.signal).then(
        (value): Reading<unknown> => ({ value, readAtMs: Date.now() }),
        (error: Error) => {
          pauseMs = error instanceof LastingRefusal ? REFUSED_MS : OFTEN_MS
          return { ...kept.get(key), error: error.message }
        },
      )
      if (ending.signal.aborted) return
      kept.delete(key)
      kept.set(key, reading)
      if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value ?? '')
      redraw(reading)
      timer = window.setTimeout(() => void poll(), pauseMs)
    }
    void poll()
    return () => {
      ending.abort()
      clearTimeout(timer)
    }
  }, [key, commandsEnded.value])
  return ((key !== false && kept.get(key)) || {}) as Reading<T>
}
