/** Makes holes in files, and copies files with their holes. Node has no call for either. */
import { stat } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Extent } from '../../images/image-reader.ts'
import { lastLine, runToEnd } from '../workers/subprocess.ts'

/** The unit of `stat().blocks` on every file system. */
const STAT_BLOCK_BYTES = 512
/** qemu-io takes less than 2 GiB in one command. */
const HOLE_BYTES_MAX = 1024 ** 3

/** Returns the room that a file takes, which is less than its size if it has holes. */
export const roomOf = ({ blocks }: { readonly blocks: number }): number => blocks * STAT_BLOCK_BYTES

/**
 * These parts of a file read as zeros afterwards, and take no room where the file system has holes. Not synced. qemu-io
 * takes any number of them at once.
 *
 * @param locking With `on` it fails if a QEMU has the file open.
 */
export async function punchHoles(
  path: string,
  extents: readonly Extent[],
  locking: 'on' | 'off',
): Promise<void> {
  const holes: { start: number; length: number }[] = []
  // The last cluster of an overlay may end past its file.
  const { size } = await stat(path)
  for (const { start, length } of extents.toSorted((a, b) => a.start - b.start))
    for (let at = start, end = Math.min(size, start + length); at < end; at += HOLE_BYTES_MAX) {
      const [last, bytes] = [holes.at(-1), Math.min(HOLE_BYTES_MAX, end - at)]
      if (last && last.start + last.length === at && last.length + bytes <= HOLE_BYTES_MAX)
        last.length += bytes
      else holes.push({ start: at, length: bytes })
    }
  if (holes.length === 0) return
  const file = `driver=file,locking=${locking},discard=unmap,filename=${path.replaceAll(',', ',,')}`
  const input = holes.map(({ start, length }) => `write -q -z -u ${start} ${length}\n`).join('')
  // It prints a prompt for each command. It must not outlive this process: the next one may write to these parts.
  const argv = ['setpriv', '--pdeathsig', 'KILL', 'qemu-io', '-t', 'unsafe', '--image-opts', file]
  const { startError, status, stderr, stdout } = await runToEnd(argv, { input, outputBytesMax: Infinity })
  if (status === 0) return
  const why = startError?.message ?? (lastLine(stderr) || /\w+ failed.*/.exec(stdout.toString())?.[0])
  throw new GodwitError(
    /No space left/.test(why ?? '')
      ? { code: 'DISK_FULL', path }
      : { code: 'IO', path, why: `qemu-io: ${why}` },
  )
}

/** Copies files with their holes, times and links among each other. Not synced. @param to A folder, or the new name of one file. */
export async function copySparse(files: readonly string[], to: string, signal?: AbortSignal): Promise<void> {
  const argv = [
    'setpriv',
    '--pdeathsig',
    'KILL',
    'cp',
    '-dR',
    '--preserve=timestamps,mode',
    '--sparse=always',
    '--',
    ...files,
    to,
  ]
  const { startError, status, stderr } = await runToEnd(argv, signal ? { signal } : {})
  signal?.throwIfAborted()
  if (/No space left/.test(stderr)) throw new GodwitError({ code: 'DISK_FULL', path: to })
  if (status !== 0)
    throw new GodwitError({ code: 'IO', path: to, why: startError?.message ?? lastLine(stderr) })
}
