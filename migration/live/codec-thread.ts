/**
 * Runs a codec of a migration stream in a worker thread of its own, which keeps the versions of pages: up to 20 ms of
 * work for a frame must not run on a peer's main thread. The worker asks the main thread for chunks of the images,
 * because the main thread owns the chunk store.
 */
import { noteBulk } from '../../protocols/engine-flags.ts'
import { FRAME_BYTES_MAX } from '../../protocols/limits.ts'
import { Thread } from '../../storage/files/workers/thread.ts'
import type { Call, CodecKind, WorkerOrder } from './codec-worker.ts'
import type { CodecOrder, GuestDecoder, GuestEncoder, Remote } from './guest-codec.ts'
import { handOver } from './hand-over.ts'
import type { ChunkPlace } from './image-blocks.ts'
import type { ReadImageChunks } from './image-chunks.ts'

/**
 * The heap limit of a codec's thread. Half of it is for the numbers of the pages that were sent
 * (migration/ram/sent-pages.ts).
 */
const HEAP_MIB = 128

export const encoderThread = (order: CodecOrder, read: ReadImageChunks): Remote<GuestEncoder> => {
  const thread = startCodec('encoder', order, read)
  return {
    list: (...args) => thread.call('list', args),
    zeros: (...args) => thread.call('zeros', args),
    estimateMemory: (...args) => thread.call('estimateMemory', args),
    memory: (...args) => thread.call('memory', args),
    blocks: (...args) => thread.call('blocks', args),
    known: () => thread.call('known', []),
    close: () => thread.close(),
  }
}

export const decoderThread = (order: CodecOrder, read: ReadImageChunks): Remote<GuestDecoder> => {
  const thread = startCodec('decoder', order, read)
  return {
    memory: (...args) => thread.call('memory', args),
    blocks: (...args) => thread.call('blocks', args),
    known: () => thread.call('known', []),
    close: () => thread.close(),
  }
}

type Codec = { call<T>(method: string, args: readonly unknown[]): Promise<T>; close(): void }

function startCodec(kind: CodecKind, order: CodecOrder, read: ReadImageChunks): Codec {
  const thread = new Thread({
    file: new URL('codec-worker.ts', import.meta.url),
    heapMiB: HEAP_MIB,
    data: { ...order, kind } satisfies WorkerOrder,
    handlers: {
      chunks: (places: readonly ChunkPlace[]) =>
        new Promise((resolve) => read(places, (frames) => resolve(handOver(frames)))),
    },
  })
  /** Settles when the latest call is answered. Answers come in the order of the calls, so no call is pending then. */
  let newest: Promise<unknown> = Promise.resolve()
  let closed: Error | undefined
  return {
    call<T>(method: string, args: readonly unknown[]): Promise<T> {
      if (closed !== undefined) return Promise.reject(closed)
      // Every call of the codec is counted as bulk data of the largest frame size, because a few bytes on the link may
      // expand to that much memory.
      noteBulk(FRAME_BYTES_MAX, { leavesGarbage: true })
      const { value, transfer } = handOver(args)
      const answer = thread.calls.call<T>(
        'codec',
        { method, args: value as unknown[] } satisfies Call,
        transfer,
      )
      // This promise drops the worker's answer, so that a large answer does not stay in memory.
      newest = answer.then(
        () => {},
        () => {},
      )
      return answer
    },
    close() {
      const why = (closed ??= new Error('the thread of a codec has ended'))
      void newest.then(() => thread.end(why))
    },
  }
}
