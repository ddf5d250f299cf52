/**
 * Starts, keeps and ends the readers of files in recovery points (guest-tree/reading.ts), and limits their number.
 *
 *   starting ─▶ answering ⇄ idle ─▶ closed, after READER_KEPT_MS, when it is dismissed, or when another needs its place
 *
 * Invariants: a reader answers one command at a time. A reader whose command has broken off is closed, because the rest
 * of that answer would reach the next command.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Stores } from '../../../storage/files/import/ingest.ts'
import { answer } from '../common/waits.ts'
import { type FilesOrder, READER_KEPT_MS, type ReadFiles } from '../point-files.ts'
import type { Reader } from './guest-tree/reading.ts'

/** The most readers, idle ones included. Each runs a VM of libguestfs, in addition to this host's guests. */
const AT_ONCE_MAX = 2
/** The failures that are a whole answer, and leave the reader as it was. */
const ANSWERS = new Set(['FILES_PARTIAL', 'NO_FILE', 'USAGE'])

type Idle = { readonly reader: Reader; readonly timer: NodeJS.Timeout }

/** @param accelerator Returns this host's accelerator. Left to itself, libguestfs would use even a /dev/kvm that cannot run guests, and hang. */
export function openPointFiles(
  stores: Stores,
  accelerator: () => string,
): { read: ReadFiles; close(): Promise<void> } {
  /** The idle readers by `keyOf`, the one that has been idle longest first. */
  const idle = new Map<string, Idle>()
  let answering = 0
  let isClosed = false

  function takeIdle(key: string): Reader | undefined {
    const { reader, timer } = idle.get(key) ?? {}
    clearTimeout(timer)
    idle.delete(key)
    return reader
  }
  const dismiss = async (key: string): Promise<void> => takeIdle(key)?.close()

  async function readerFor(order: FilesOrder, signal: AbortSignal): Promise<Reader> {
    const kept = takeIdle(keyOf(order))
    if (kept?.isOpen === true) return kept
    await kept?.close()
    for (const key of idle.keys()) if (answering + idle.size > AT_ONCE_MAX) await dismiss(key)
    const { Reader } = await import('./guest-tree/reading.ts')
    return Reader.open({ stores, hasKvm: accelerator() === 'kvm' }, order, signal)
  }

  function keep(key: string, reader: Reader): void {
    void dismiss(key)
    idle.set(key, { reader, timer: setTimeout(() => void dismiss(key), READER_KEPT_MS).unref() })
  }

  async function run(order: FilesOrder, write: (bytes: Uint8Array) => Promise<void>, signal: AbortSignal) {
    if (answering >= AT_ONCE_MAX)
      throw new GodwitError({
        code: 'BUSY',
        vm: order.name,
        by: `${AT_ONCE_MAX} other readers of files on this host`,
      })
    answering++
    let reader: Reader | undefined
    let isWhole = true
    try {
      reader = await readerFor(order, signal)
      await reader.answer(order, write, signal)
    } catch (error) {
      isWhole = error instanceof GodwitError && ANSWERS.has(error.failure.code)
      throw error
    } finally {
      if (reader?.isOpen === true && isWhole && !isClosed) keep(keyOf(order), reader)
      else await reader?.close()
      answering--
    }
  }

  const read: ReadFiles = (order, take, done) => {
    const stopping = new AbortController()
    let room = Promise.withResolvers<void>()
    const write = async (bytes: Uint8Array): Promise<void> => {
      stopping.signal.throwIfAborted()
      room = Promise.withResolvers()
      if (!take(bytes)) await room.promise
    }
    answer(run(order, write, stopping.signal), done)
    return {
      resume: () => room.resolve(),
      cancel() {
        stopping.abort(new GodwitError({ code: 'CANCELLED', what: 'the reading of files' }))
        room.resolve()
      },
      dismiss: () => void dismiss(keyOf(order)),
    }
  }

  async function close(): Promise<void> {
    isClosed = true
    await Promise.all([...idle.keys()].map(dismiss))
  }
  return { read, close }
}

/** Returns what decides the tree that a reader has mounted. */
const keyOf = ({ disks, filesystem, name, sidecar, spec }: FilesOrder): string =>
  JSON.stringify([name, disks, spec, filesystem, sidecar])
