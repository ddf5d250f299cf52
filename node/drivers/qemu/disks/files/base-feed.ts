/**
 * Feeds the process that serves the base of an incomplete image (base-files.ts). The process gets the location of each
 * chunk that the store has or gains, and the download gets each chunk that a guest has missed.
 *
 *   the chunks that are here ─┬─▶ the image is complete: all chunks, which adds the repeated ones ─▶ end of the input
 *   each chunk that arrives ──┤
 *   each chunk that is missed ┘
 */
import type { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import type { FileChunkStore } from '../../../../../storage/files/chunks/chunk-store.ts'
import { placesAt, placesOf } from '../../../../../storage/files/chunks/frame-places.ts'
import type { Manifest } from '../../../../../storage/images/manifest.ts'
import type { Incomplete } from '../../../disks.ts'

type Pipes = { readonly input: Socket; readonly misses: Socket }

/** Resolves when the process has the locations of all chunks. Rejects if the process has ended, or a lookup has failed. */
export async function feedBase(
  manifest: Manifest,
  chunks: FileChunkStore,
  incomplete: Incomplete,
  { input, misses }: Pipes,
): Promise<void> {
  const { image } = manifest
  const end = Promise.withResolvers<void>()
  const send = (records: Buffer): Promise<void> =>
    new Promise(
      (resolve, reject) => void input.write(records, (error) => (error ? reject(error) : resolve())),
    )
  const sendAll = async (which: 'all' | 'present'): Promise<void> => {
    for await (const records of placesOf(manifest, chunks, which)) await send(records)
  }
  const locate = batched(async (indexes) => {
    const { missing, records } = await placesAt(manifest, chunks, indexes)
    if (missing.length > 0) incomplete.need(image, missing)
    if (records.length > 0 && input.writable) await send(records)
  }, end.reject)

  const unwatch = incomplete.watch(image, { stored: locate, ended: end.resolve })
  createInterface(misses)
    .on('line', (line) => locate(Number(line)))
    .on('close', () => end.reject(new Error('the process has ended')))
  try {
    await Promise.all([sendAll('present'), end.promise])
    await sendAll('all')
    input.end()
  } finally {
    unwatch()
  }
}

/** Returns a function that collects indexes, and passes them to `work` whenever its previous call has ended. */
function batched(
  work: (indexes: number[]) => Promise<void>,
  failed: (error: unknown) => void,
): (index: number) => void {
  const queue = new Set<number>()
  let isWorking = false
  const drain = async (): Promise<void> => {
    while (queue.size > 0) {
      const indexes = [...queue]
      queue.clear()
      await work(indexes)
    }
    isWorking = false
  }
  return (index) => {
    queue.add(index)
    if (isWorking) return
    isWorking = true
    queueMicrotask(() => void drain().catch(failed))
  }
}
