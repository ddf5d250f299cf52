/** Reads and writes streams of commands, and files of other machines (pipe-path.ts), over a unix socket each (pipe-frames.ts). */
import { connect, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import { parsePipePath } from '../../pipe-path.ts'
import type { Parts } from './byte-stream.ts'
import { passingSum } from './checksum.ts'
import { framed, unframed } from './pipe-frames.ts'

type Pipe = {
  readonly parts: Parts
  readonly progress: () => { readonly doneBytes: number; readonly totalBytes: number }
  /** Reads the rest of the stream, and verifies its checksum. */
  readonly confirm: () => Promise<void>
}

export async function openPipe(
  path: string,
  label: string,
  { checksum = '', signal }: { readonly checksum?: string; readonly signal?: AbortSignal },
  closers: (() => void)[],
): Promise<Pipe | undefined> {
  const named = parsePipePath(path)
  if (named === undefined) return undefined
  const socket = await connected(named.socket)
  const close = (): void => void socket.destroy()
  closers.push(close)
  // An abort has to close the socket to end a pending read, because the command may send nothing for hours.
  signal?.addEventListener('abort', close, { once: true })
  const sum = checksum === '' ? undefined : passingSum(checksum)
  let doneBytes = 0
  const early = new GodwitError({ code: 'IMAGE_INVALID', path: label, why: 'it ended early' })
  const parts = (async function* (): Parts {
    for await (const part of unframed(socket, early)) {
      sum?.hash.update(part)
      doneBytes += part.length
      yield part
    }
  })()
  return {
    parts,
    progress: () => ({ doneBytes, totalBytes: named.bytes }),
    async confirm() {
      for await (const _ of parts);
      sum?.check(label)
    },
  }
}

/** Connects to a command's stream in order to write to it. Returns `undefined` if the path names no such stream. */
export async function connectPipe(
  path: string,
  signal: AbortSignal | undefined,
): Promise<(Disposable & { send(parts: Parts): Promise<void> }) | undefined> {
  const named = parsePipePath(path)
  if (named === undefined) return undefined
  const socket = await connected(named.socket)
  return {
    [Symbol.dispose]: () => void socket.end(),
    async send(parts) {
      try {
        await pipeline(Readable.from(framed(parts)), socket, signal === undefined ? {} : { signal })
      } catch (error) {
        signal?.throwIfAborted()
        throw error
      }
    },
  }
}

/** Sends a small file to a command's stream in one piece. Returns false if the path names no stream. */
export async function sendFile(path: string, bytes: Uint8Array): Promise<boolean> {
  const pipe = await connectPipe(path, undefined)
  await pipe?.send(Readable.from([bytes]))
  return pipe !== undefined
}

function connected(path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(path, () => resolve(socket))
    // The listener stays after the socket has connected, because an error without a listener ends the process.
    socket.on('error', reject)
  })
}
