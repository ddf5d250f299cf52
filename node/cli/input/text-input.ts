/** Reads the text files that commands take. */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs'
import { resolve } from 'node:path'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { decodeText, firstUndecoded, NOT_UTF8 } from '../../base/decode-text.ts'
import type { Io } from '../invocation.ts'
import { usage } from '../failures.ts'

/**
 * The size limit of an input file. It is more than any command accepts, and stops the reading of a disk image given by
 * mistake.
 */
export const BYTES_MAX = 1024 * 1024

/** How long the writer of a pipe may be silent: `vm create -f <(godwit vm show web -o yaml)` takes a second or two. */
const SILENT_MS = 10_000
/** How long a pipe may be without a writer, which may start at the same time as this process. */
const UNUSED_MS = 1_000
const POLL_MS = 10

/**
 * Reads a whole file or named pipe.
 * @throws GodwitError IO; USAGE if the file is too long, or is a named pipe into which no program writes
 */
export function readBytes({ cwd }: Pick<Io, 'cwd'>, file: string): Uint8Array {
  const bytes = Buffer.alloc(BYTES_MAX + 1)
  let length = 0
  try {
    // Without O_NONBLOCK, a pipe without a writer would block this process, and Ctrl-C would not work.
    const handle = openSync(resolve(cwd, file), constants.O_RDONLY | constants.O_NONBLOCK)
    try {
      const stat = fstatSync(handle)
      if (stat.isDirectory()) usage(`${file} is a folder, not a file`)
      const isPipe = stat.isFIFO()
      // A pipe may return only a part at a time.
      for (let read = 1; read > 0 && length < bytes.length; length += read)
        read =
          readPart(handle, bytes, length, isPipe) ?? usage(`${file} is a pipe to which nothing is written`)
    } finally {
      closeSync(handle)
    }
  } catch (error) {
    throw error instanceof GodwitError ? error : new GodwitError(failureOf(error), { cause: error })
  }
  return length > BYTES_MAX ? usage(`${file}: longer than ${BYTES_MAX} bytes`) : bytes.subarray(0, length)
}

/**
 * Reads the next part of a file. For a pipe it waits for the first writer, and then for data or for the last writer to
 * close.
 * @returns The number of bytes read, or undefined after the timeout.
 */
function readPart(handle: number, bytes: Buffer, offset: number, isPipe: boolean): number | undefined {
  const asleep = new Int32Array(new SharedArrayBuffer(4))
  let unusedMs = 0
  for (let waitedMs = 0; waitedMs < SILENT_MS && unusedMs < UNUSED_MS; waitedMs += POLL_MS) {
    try {
      const read = readSync(handle, bytes, { offset })
      if (read > 0 || offset > 0 || !isPipe) return read
      unusedMs += POLL_MS
    } catch (error) {
      // EAGAIN means that a writer has the pipe open, but has written nothing yet.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error
    }
    Atomics.wait(asleep, 0, 0, POLL_MS)
  }
  return undefined
}

/**
 * Decodes the content of a text file.
 * @throws GodwitError USAGE with the position of the first invalid byte.
 */
export function textOf(bytes: Uint8Array, file: string): string {
  const text = decodeText(bytes)
  const at = firstUndecoded(text)
  return at === undefined ? text : usage(`${file}:${at.line}:${at.column}: ${NOT_UTF8}`)
}

export const readText = (io: Pick<Io, 'cwd'>, file: string): string => textOf(readBytes(io, file), file)

/** Reads a file, or standard input if the name is `-`. */
export async function readFileOrStdin(io: Io, file: string, stdinBytesMax = BYTES_MAX): Promise<Uint8Array> {
  if (file !== '-') return readBytes(io, file)
  return (await io.readAll(stdinBytesMax)) ?? usage(`stdin: longer than ${stdinBytesMax} bytes`)
}
