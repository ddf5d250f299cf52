/**
 * The child process that does all work on one backup repository (peer-backups.ts). Its argument is its options
 * (`PlaceTerms`) as JSON.
 */
import { constants, getPriority, setPriority } from 'node:os'
import { GodwitError } from '../../protocols/errors.ts'
import { exit } from '../../protocols/exit.ts'
import { serveParent } from '../files/workers/child.ts'
import { rateLimiters } from '../files/import/outside-rate.ts'
import type { Task } from './backups.ts'
import type { LocalImages } from './local-images.ts'
import { type PlaceTerms, type PlaceWork, placeWork } from './place-work.ts'
import { SilenceWatch } from './silence.ts'

export type Work = {
  readonly id: number
  readonly method: keyof PlaceWork
  readonly args: readonly unknown[]
}

const terms = JSON.parse(process.argv[2] ?? '') as PlaceTerms
const closing = new AbortController()
const running = new Map<number, { readonly stop: AbortController; readonly result: Promise<unknown> }>()

const calls = serveParent('godwit-backup', {
  work: async (call: Work) => ({ value: await run(call) }),
  cancel: (id: number) => ({ value: running.get(id)?.stop.abort() }),
  async exit() {
    closing.abort()
    await Promise.allSettled(running.values().map(({ result }) => result))
    return exit(0)
  },
})
const tell = (method: string, params: unknown): void => void calls.call(method, params).catch(() => {})

const local = new Proxy({} as LocalImages, {
  get:
    (_, method) =>
    (...args: unknown[]) =>
      calls.call('images', { method, args }),
})
const silence = new SilenceWatch((isSilent) => tell('silence', isSilent), terms.silentMs)
const work = placeWork(terms, local, silence, { signal: closing.signal, limiters: rateLimiters(calls) })
// Backups run at a lower CPU priority than the peer and its guests.
setPriority(Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL))

async function run({ args, id, method }: Work): Promise<unknown> {
  const stop = new AbortController()
  const task: Task = {
    signal: AbortSignal.any([stop.signal, closing.signal]),
    progress: (figures) => tell('progress', { id, figures }),
    count: (bytes) => tell('count', { id, bytes }),
  }
  const result = Reflect.apply(work[method], undefined, [task, ...args]) as Promise<unknown>
  running.set(id, { stop, result })
  try {
    return await result
  } catch (error) {
    if ((error as Error).name !== 'AbortError') throw error
    throw new GodwitError({ code: 'CANCELLED', what: `the work on ${terms.place}` })
  } finally {
    running.delete(id)
  }
}
