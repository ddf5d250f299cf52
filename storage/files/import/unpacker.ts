/**
 * Unpacks compressed files with the host's own tools, in a process of their own: they are fast, take no thread of this
 * process, and know every variant of their format. Their output is a stream, so the unpacked file is never stored.
 */
import { Readable } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Packing } from '../../images/file-kinds.ts'
import type { Parts } from './byte-stream.ts'
import { lastLine, startProgram } from '../workers/subprocess.ts'

/**
 * The decompression command for each format. Its memory limit makes the tool refuse files that were compressed with a
 * huge window.
 */
const TOOLS: Readonly<Record<Packing, { tool: string; args: readonly string[]; package: string }>> = {
  gzip: { tool: 'gzip', args: ['-dcq'], package: 'gzip' },
  xz: { tool: 'xz', args: ['-dcq', '--memlimit-decompress=1GiB'], package: 'xz-utils' },
  zstd: { tool: 'zstd', args: ['-dcq', '--memory=1024MB'], package: 'zstd' },
  lzop: { tool: 'lzop', args: ['-dc'], package: 'lzop' },
  bzip2: { tool: 'bzip2', args: ['-dcq'], package: 'bzip2' },
}
/** The exit status of gzip when zeros or other bytes follow the compressed data, as on a tape. */
const GZIP_WARNING = 2

export type Unpacked = { readonly parts: Parts; readonly close: () => void }

/**
 * Decompresses a stream. If the input is damaged or truncated, the returned parts end by throwing IMAGE_INVALID.
 *
 * @param path The name of the source in error messages.
 */
export function unpack(by: Packing, from: Parts, path: string): Unpacked {
  const { tool, args, package: packageName } = TOOLS[by]
  const { child, ended } = startProgram([tool, ...args])
  // This listener keeps the output, which Node would drop if the process exited while nothing listens.
  child.stdout.on('readable', () => {})
  let inputFault: unknown
  const input = Readable.from(from, { objectMode: false })
  input.on('error', (error) => {
    inputFault = error
    child.kill('SIGKILL')
  })
  // A write error only stops the input, because the tool may exit before it has read everything.
  child.stdin.on('error', () => input.destroy())
  input.pipe(child.stdin)
  return {
    parts: (async function* () {
      for await (const part of child.stdout) yield part as Buffer
      const { startError, status, stderr } = await ended
      if (startError) throw new GodwitError({ code: 'TOOL_MISSING', tool, package: packageName })
      if (inputFault !== undefined) throw inputFault
      if (status === 0 || (by === 'gzip' && status === GZIP_WARNING)) return
      const message = lastLine(stderr).replace(/^\w+: (\(?stdin\)?: )?/, '')
      const why = `it is damaged or cut short: ${tool} says "${message.slice(0, 200)}"`
      throw new GodwitError({ code: 'IMAGE_INVALID', path, why })
    })(),
    close() {
      child.kill('SIGKILL')
      child.stdout.destroy()
    },
  }
}
