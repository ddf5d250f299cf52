/**
 * Tries out what Godwit needs of a pool's file system. protocols/pools.ts has the consequence of each lack. Direct I/O
 * and io_uring are not tried here, because a disk works without them (../qemu/disks/files/file-access.ts).
 *
 * Invariant: a lack is reported only if the file system refuses an operation, or pretends to do it. A full disk or an
 * I/O error makes the trial fail instead, so that it is repeated.
 */
import { chown, link, open, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { POOL_NEEDS, type PoolNeed } from '../../../protocols/pools.ts'
import { isSameFile } from '../../../storage/files/system/same-file.ts'
import { hasSparseFiles, qemuIoOn } from '../../../storage/files/system/sparse-files.ts'
import { runToEnd } from '../../../storage/files/workers/subprocess.ts'

const TRIAL_BYTES = 64 * 1024
/** An id from the range of the guests' users (loopback-means.ts). */
const GUEST_ID = 0x7000_0000
/** The error codes with which file systems refuse owners or hard links. */
const REFUSALS = new Set(['EPERM', 'EINVAL', 'ENOSYS', 'ENOTSUP'])

/** Each trial gets a file with some data, and returns whether the file system has the feature. */
const TRIALS: Readonly<Record<PoolNeed, (path: string, timeoutMs: number) => Promise<boolean>>> = {
  async locks(path, timeoutMs) {
    const { isLate, output } = await runQemuIo(path, 'on', 'length', timeoutMs)
    // The pool has just answered, so a timeout means that its lock service does not, as behind a firewall with NFS 3.
    return !isLate && !/Failed to (get|lock)/.test(output)
  },
  async 'hard-links'(path) {
    await link(path, `${path}.link`)
    return isSameFile(path, `${path}.link`)
  },
  async 'sparse-files'(path) {
    await using file = await open(path, 'r+')
    return await hasSparseFiles(file)
  },
  async 'hole-punching'(path, timeoutMs) {
    // The flag `-n` makes qemu-io fail if it cannot punch a hole. It would otherwise write zeros, and report success.
    const { isLate, output } = await runQemuIo(path, 'off', `write -z -u -n 0 ${TRIAL_BYTES}`, timeoutMs)
    if (isLate) throw new Error(`${path} does not answer`)
    return !output.includes('Operation not supported')
  },
  async owners(path) {
    // The pool needs owners only if the peer runs as root, because other peers give their guests no users of their own.
    if (process.getuid?.() !== 0) return true
    await chown(path, GUEST_ID, GUEST_ID)
    return (await stat(path)).uid === GUEST_ID
  },
}

/**
 * Returns what the file system of `folder` lacks. It makes one call at a time, and leaves no file behind.
 * @param timeoutMs For each program that it runs.
 */
export async function lacksOf(folder: string, timeoutMs: number): Promise<PoolNeed[]> {
  const path = join(folder, 'trial')
  const deleteFiles = async (): Promise<void> => {
    for (const each of [path, `${path}.link`]) await rm(each, { force: true })
  }
  const lacks: PoolNeed[] = []
  try {
    await deleteFiles()
    await writeFile(path, Buffer.alloc(TRIAL_BYTES, 'godwit'), { mode: 0o600, flush: true })
    for (const need of POOL_NEEDS)
      if (!(await TRIALS[need](path, timeoutMs).catch(ifRefused))) lacks.push(need)
    return lacks
  } finally {
    await deleteFiles()
  }
}

/** A host without qemu-io gets no output. It runs no guests, so it needs neither locks nor holes. */
async function runQemuIo(
  path: string,
  locking: 'on' | 'off',
  command: string,
  timeoutMs: number,
): Promise<{ isLate: boolean; output: string }> {
  const { killedFor, stderr, stdout } = await runToEnd([...qemuIoOn(path, locking), '-c', command], {
    timeoutMs,
  })
  return { isLate: killedFor === 'timeout', output: `${stdout.toString()}${stderr}` }
}

function ifRefused(error: NodeJS.ErrnoException): false {
  if (!REFUSALS.has(error.code ?? '')) throw error
  return false
}
