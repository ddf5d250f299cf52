/**
 * Unpacks compressed files with the host's own tools, in a process of their own: they are fast, take no thread of this
 * process, and know every variant of their format. Their output is a stream, so the unpacked file is never stored.
 */
import { spawn } from 'node:child_process'
import { Readable } from 'node:stream'
import { GodwitError } from '../../protocols/errors.ts'
import type { Packing } from '../images/file-kinds.ts'
import type { Parts } from './byte-stream.ts'

/** With limits for memory: files that were packed with huge windows are refused by the tool. */
const TOOLS: Readonly<Record<Packing, { tool: string; args: readonly string[]; package: string }>> = {
  gzip: { tool: 'gzip', args: ['-dcq'], package: 'gzip' },
  xz: { tool: 'xz', args: ['-dcq', '--memlimit-decompress=1GiB'], package: 'xz-utils' },
  zstd: { tool: 'zstd', args: ['-dcq', '--memory=1024MB'], package: 'zstd' },
  lzop: { tool: 'lzop', args: ['-dc'], package: 'lzop' },
  bzip2: { tool: 'bzip2', args: ['-dcq'], package: 'bzip2' },
}
/** gzip ends with 2 when zeros or other bytes follow the packed ones, as on a tape. */
const GZIP_WARNING = 2
const STDERR_MAX = 2_000

export type Unpacked = { readonly parts: Parts; readonly close: () => void }

/**
 * @param path Names the source in errors.
 * @returns Parts whose last one is followed by IMAGE_INVALID when the packed file is damaged or cut short
 */
export function unpack(by: Packing, from: Parts, path: string): Unpacked {
  const { tool, args, package: packageName } = TOOLS[by]
  const child = spawn(tool, [...args], {
    stdio: 'pipe',
    env: { ...process.env, LC_ALL: 'C' },
  })
  // Node drops the output of a process that ends while nothing listens.
  child.stdout.on('readable', () => {})
  let stderr = ''
  child.stderr.on('data', (data: Buffer) => (stderr = `${stderr}${data.toString()}`.slice(-STDERR_MAX)))
  let inputFault: unknown
  const ended = new Promise<void>((resolve, reject) => {
    child.on('error', () => reject(new GodwitError({ code: 'TOOL_MISSING', tool, package: packageName })))
    child.on('close', (code) => {
      if (inputFault !== undefined) return reject(inputFault)
      if (code === 0 || (by === 'gzip' && code === GZIP_WARNING)) return resolve()
      const said =
        stderr
          .trim()
          .split('\n')
          .at(-1)
          ?.replace(/^\w+: (\(?stdin\)?: )?/, '') ?? ''
      const why = `it is damaged or cut short: ${tool} says "${said.slice(0, 200)}"`
      reject(new GodwitError({ code: 'IMAGE_INVALID', path, why }))
    })
  })
  ended.catch(() => {})
  const input = Readable.from(from, { objectMode: false })
  input.on('error', (error) => {
    inputFault = error
    child.kill('SIGKILL')
  })
  // The tool may end before its input does.
  child.stdin.on('error', () => input.destroy())
  input.pipe(child.stdin)
  return {
    parts: (async function* () {
      for await (const part of child.stdout) yield part as Buffer
      await ended
    })(),
    close() {
      child.kill('SIGKILL')
      child.stdout.destroy()
    },
  }
}
