/** Makes holes in files, and copies files with their holes. Node has no call for either. */
import { type FileHandle, stat } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Extent } from '../../images/image-reader.ts'
import { lastLine, runToEnd } from '../workers/subprocess.ts'

type Locking = 'on' | 'off'

/** The unit of `stat().blocks` on every file system. */
const STAT_BLOCK_BYTES = 512
/** The largest hole in one command of qemu-io, which accepts only lengths below 2 GiB. */
const HOLE_BYTES_MAX = 1024 ** 3
/** The amount by which a file is extended to test whether its file system supports sparse files. */
const TRIAL_BYTES = 4 * 1024 ** 2

/** Returns the disk space that a file takes, which is less than its size if it has holes. */
export const roomOf = ({ blocks }: { readonly blocks: number }): number => blocks * STAT_BLOCK_BYTES

/** Returns whether the file system of an open file has sparse files. exFAT, for example, has none. */
export async function hasSparseFiles(file: FileHandle): Promise<boolean> {
  const { size } = await file.stat()
  await file.truncate(size + TRIAL_BYTES)
  const { blocks } = await file.stat()
  await file.truncate(size)
  return roomOf({ blocks }) < TRIAL_BYTES
}

/**
 * Returns the command that runs qemu-io on a raw file. qemu-io must not outlive this process, because the next peer
 * process may write to the same extents.
 * @param locking With `on`, qemu-io fails if a QEMU has the file open.
 */
export function qemuIoOn(path: string, locking: Locking): string[] {
  const file = `driver=file,locking=${locking},discard=unmap,filename=${path.replaceAll(',', ',,')}`
  return ['setpriv', '--pdeathsig', 'KILL', 'qemu-io', '-t', 'unsafe', '--image-opts', file]
}

/**
 * Punches holes in a file, without syncing it. The extents read as zeros afterwards, and take no space if the file
 * system supports holes.
 */
export const punchHoles = (path: string, extents: readonly Extent[], locking: Locking): Promise<void> =>
  runOnExtents('write -q -z -u', path, extents, locking)

/**
 * Frees the space of extents that nothing reads any more. A file system that cannot punch holes, such as NFS 3, keeps
 * the file as it is. `punchHoles` would write zeros there, which takes new space wherever the file was sparse.
 */
export const discardExtents = (path: string, extents: readonly Extent[], locking: Locking): Promise<void> =>
  runOnExtents('discard -q', path, extents, locking)

/** Applies a command of qemu-io to each extent of a file. A single qemu-io process handles all the extents. */
async function runOnExtents(
  command: string,
  path: string,
  extents: readonly Extent[],
  locking: Locking,
): Promise<void> {
  const holes: { start: number; length: number }[] = []
  // The extents are clipped to the file's size, because the last cluster of an overlay may end past the end of its
  // file.
  const { size } = await stat(path)
  for (const { start, length } of extents.toSorted((a, b) => a.start - b.start))
    for (let at = start, end = Math.min(size, start + length); at < end; at += HOLE_BYTES_MAX) {
      const last = holes.at(-1)
      const bytes = Math.min(HOLE_BYTES_MAX, end - at)
      if (last && last.start + last.length === at && last.length + bytes <= HOLE_BYTES_MAX)
        last.length += bytes
      else holes.push({ start: at, length: bytes })
    }
  if (holes.length === 0) return
  const input = holes.map(({ start, length }) => `${command} ${start} ${length}\n`).join('')
  const argv = qemuIoOn(path, locking)
  // The output has no limit, because qemu-io prints a prompt for each command.
  const { startError, status, stderr, stdout } = await runToEnd(argv, { input, outputBytesMax: Infinity })
  if (status === 0) return
  const why = startError?.message ?? (lastLine(stderr) || /\w+ failed.*/.exec(stdout.toString())?.[0])
  throw new GodwitError(
    /No space left/.test(why ?? '')
      ? { code: 'DISK_FULL', path }
      : { code: 'IO', path, why: `qemu-io: ${why}` },
  )
}

/**
 * Copies files with their holes, times and hard links to each other, without syncing them.
 * @param to A folder, or the new name of one file.
 */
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
