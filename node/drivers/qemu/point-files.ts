/** Starts, pauses and cancels the readers of files in recovery points (guest-tree/reading.ts), and limits their number. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Stores } from '../../../storage/files/import/ingest.ts'
import { answer } from '../common/waits.ts'
import type { ReadFiles } from '../point-files.ts'

/** The most concurrent readers. Each runs a VM of libguestfs, in addition to this host's guests. */
const AT_ONCE_MAX = 2

/**
 * Returns the function that lists and reads the files of recovery points.
 * @param accelerator Returns this host's accelerator. Left to itself, libguestfs would use even a /dev/kvm that cannot
 * run guests, and hang.
 */
export function openPointFiles(stores: Stores, accelerator: () => string): ReadFiles {
  let running = 0
  return (order, take, done) => {
    const stopping = new AbortController()
    let room = Promise.withResolvers<void>()
    const write = async (bytes: Uint8Array): Promise<void> => {
      stopping.signal.throwIfAborted()
      room = Promise.withResolvers()
      if (!take(bytes)) await room.promise
    }
    const run = async (): Promise<void> => {
      if (running >= AT_ONCE_MAX)
        throw new GodwitError({
          code: 'BUSY',
          vm: order.name,
          by: `${AT_ONCE_MAX} other readers of files on this host`,
        })
      running++
      try {
        const { read } = await import('./guest-tree/reading.ts')
        await read({ stores, hasKvm: accelerator() === 'kvm' }, order, write, stopping)
      } finally {
        running--
      }
    }
    answer(run(), done)
    return {
      resume: () => room.resolve(),
      cancel() {
        stopping.abort(new GodwitError({ code: 'CANCELLED', what: 'the reading of files' }))
        room.resolve()
      },
    }
  }
}
