import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { zstdDecompressSync } from 'node:zlib'
import test from 'ava'
import { failureOf } from '../../../protocols/errors.ts'
import { chunkIdOf } from '../../../storage/images/chunk-content.ts'
import { inWorker, PackPool, withWorker, WORKERS } from '../../../storage/files/workers/pack-pool.ts'
import { noise } from '../../noise.ts'

test('queues tasks beyond the number of workers, and answers each', async (t) => {
  const jobs = Array.from({ length: WORKERS * 3 }, (_, i) => noise(64 * 1024, i))
  const frames = await Promise.all(
    jobs.map((content) => inWorker('seal', { id: chunkIdOf(content), content })),
  )
  for (const [i, [frame]] of frames.entries())
    t.true(zstdDecompressSync(frame as Uint8Array).equals(jobs[i] as Uint8Array))
})

test('a pool whose workers are all held up does not hold up the shared pool', async (t) => {
  const pool = new PackPool()
  const hang = Promise.withResolvers<void>()
  const held = Array.from({ length: WORKERS }, () => pool.withWorker(() => hang.promise))
  const content = noise(1024, 1)
  t.is((await inWorker('seal', { id: chunkIdOf(content), content })).length, 1)
  hang.resolve()
  await Promise.all(held)
})

test('reports the error of a failed task, and the worker continues', async (t) => {
  await withWorker(async (ask) => {
    const scan = { chunks: [{ position: 0, length: 1 }], from: 9_999, fingerprints: false }
    const failure = failureOf(await t.throwsAsync(ask('scan', scan)))
    t.like(failure, { code: 'IO', why: 'EBADF: bad file descriptor, read' })
    const { hashes } = await ask('scan', { ...scan, from: Uint8Array.of(0) })
    t.deepEqual(Buffer.from(hashes), Buffer.alloc(32))
  })
})

// Node aborts where a thread is ended at the wrong moment of its compressing.
test('an exiting process waits for the running tasks', async (t) => {
  const child = fork(join(import.meta.dirname, 'end-while-packing.ts'))
  t.deepEqual(await once(child, 'exit'), [0, null])
})
