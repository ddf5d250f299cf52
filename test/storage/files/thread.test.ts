import test from 'ava'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Handlers } from '../../../storage/files/workers/thread-calls.ts'
import { Thread } from '../../../storage/files/workers/thread.ts'

const start = (handlers: Handlers): Thread =>
  new Thread({ file: new URL('thread-under-test.ts', import.meta.url), heapMiB: 32, data: 'data', handlers })

test('a thread that blocks gets its answer or its failure, although further calls are queued', async (t) => {
  const failure = { code: 'CANCELLED', what: 'it' } as const
  const thread = start({
    question: (n: number) => (n === 2 ? Promise.reject(new GodwitError(failure)) : { value: n * 10 }),
  })
  const ask = (n: number): Promise<unknown> =>
    thread.calls.call('askBack', n).catch((error: GodwitError) => error.failure)
  t.deepEqual(await Promise.all([1, 2, 3].map(ask)), [['data', 10], failure, ['data', 30]])
  await t.throwsAsync(thread.calls.call('die', undefined), { message: /ended by itself/ })
  t.true(thread.isEnded)
})

test('a thread can be ended while it waits for an answer', async (t) => {
  const asked = Promise.withResolvers<void>()
  const thread = start({ question: () => new Promise(() => asked.resolve()) })
  const why = new Error('enough')
  const open = t.throwsAsync(thread.calls.call('askBack', 1), { is: why })
  await asked.promise
  await Promise.all([thread.end(why), open])
  t.is(await thread.ended, why)
  await t.throwsAsync(thread.calls.call('askBack', 2), { is: why })
})
