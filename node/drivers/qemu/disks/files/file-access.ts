/**
 * Chooses how QEMU opens each file of a disk on this host. The choice is invisible to the guest, so each host uses the
 * best access that it supports:
 *
 *   past the host's cache   the top overlay and a base that is the disk's own, where the file system has direct I/O. Other bases stay in the
 *                           cache, because guests share them
 *   through io_uring        the same files, where QEMU, the kernel and the file system allow it. Otherwise QEMU uses its threads
 *
 * A file in the host's cache never gets io_uring, for two reasons. After a failed sync the kernel drops the pages and lets
 * the next sync succeed, and only QEMU's threads remember that failure. And a cached read may return a part of its bytes,
 * as it does before a bad sector. QEMU before 10.0.7 can forget to submit the rest of such a read, which then never ends.
 */
import { constants } from 'node:fs'
import { open, realpath, stat, statfs } from 'node:fs/promises'
import { release } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { runToEnd } from '../../../../../storage/files/workers/subprocess.ts'
import { textOf } from '../../../../base/files.ts'
import { identityOf, type Tool } from '../../../common/tools.ts'
import type { DiskFile, FileAccess } from '../../machine.ts'
import { chainUnder } from './overlay-header.ts'

const FILE_SYSTEMS = {
  btrfs: 0x9123_683e,
  ext4: 0xef53,
  tmpfs: 0x0102_1994,
  xfs: 0x5846_5342,
  zfs: 0x2fc1_2fc1,
}
/**
 * The file systems that accept direct I/O but work worse with it. The checksums of Btrfs and ZFS go wrong when a guest
 * changes a page during its write, and tmpfs is in memory anyway.
 */
const CACHED = new Set([FILE_SYSTEMS.btrfs, FILE_SYSTEMS.zfs, FILE_SYSTEMS.tmpfs])
/**
 * The file systems that are tested with io_uring. No other file system gets io_uring, because a hang would show only
 * under load, and no probe detects that.
 */
const WITH_RING = new Set([FILE_SYSTEMS.ext4, FILE_SYSTEMS.xfs])
/**
 * The oldest kernel on which io_uring is used. In earlier kernels a ring's workers are not in the guest's control
 * group.
 */
const RING_KERNEL_MIN = '5.12'
/**
 * The timeout of the io_uring probe. QEMU normally opens a file and exits within milliseconds, but may need seconds
 * while the host boots.
 */
const PROBE_MS = 10_000
const BLOCK_BYTES = 4_096
const OWN_BASE = /^disk\d+\.\d+\.raw$/

/**
 * Returns the disk with the access modes in which `program` should open its file and its backing files. The caller must
 * have checked their headers (overlay-header.ts).
 */
export async function withAccess(disk: DiskFile, program: Tool): Promise<DiskFile> {
  const hasRing = await hasIoUring(program)
  const hasChain = disk.format === 'qcow2' && disk.served === undefined
  // A missing folder is no error here, because QEMU reports the missing file by name.
  const folder = await realpath(dirname(disk.path)).catch(() => dirname(disk.path))
  const chain = hasChain ? await chainUnder(join(folder, basename(disk.path))) : []
  const under = chain.map(async (path) => ({ path, ...(await accessToRead(path, hasRing)) }))
  return { ...disk, ...(await accessToWrite(disk.path, hasRing)), under: await Promise.all(under) }
}

/** @param hasRing Whether the program has io_uring. */
export async function accessToWrite(path: string, hasRing: boolean): Promise<FileAccess> {
  const isDirect = await hasDirectIo(path)
  return { isDirect, hasRing: hasRing && isDirect && (await endsAtBlock(path)) && (await suitsRing(path)) }
}

export async function accessToRead(path: string, hasRing: boolean): Promise<FileAccess> {
  const isDirect = OWN_BASE.test(basename(path)) && (await hasDirectIo(path)) && (await endsAtBlock(path))
  return { isDirect, hasRing: hasRing && isDirect && (await suitsRing(path)) }
}

/**
 * Adds files to a running QEMU with io_uring, and retries without io_uring on failure. The probe for io_uring support
 * does not apply, because the running QEMU may differ from the installed version.
 */
export async function tryingRing(add: (hasRing: boolean) => Promise<unknown>): Promise<void> {
  if (!isRingAllowed()) return void (await add(false))
  await add(true).catch(() => add(false))
}

/**
 * Returns whether the kernel lets a guest's QEMU use io_uring. `io_uring_disabled` must be 0, because 1 allows only
 * privileged processes, and QEMU is unprivileged.
 */
const isRingAllowed = (): boolean =>
  release().localeCompare(RING_KERNEL_MIN, 'en', { numeric: true }) >= 0 &&
  Number(textOf('/proc/sys/kernel/io_uring_disabled')) === 0

/** This map remembers for each program whether its installed version has io_uring. */
const probes = new Map<Tool, { readonly of: string | undefined; readonly hasRing: Promise<boolean> }>()

export async function hasIoUring(program: Tool): Promise<boolean> {
  if (!isRingAllowed()) return false
  const of = identityOf(program)
  const known = probes.get(program)
  if (known !== undefined && known.of === of) return known.hasRing
  const hasRing = opensWithRing(program)
  probes.set(program, { of, hasRing })
  return hasRing
}

/**
 * Probes whether `program` can open a file with io_uring. It cannot if it was built without io_uring, or if a system
 * call filter or the locked memory limit refuses a ring.
 */
async function opensWithRing(program: Tool): Promise<boolean> {
  const file = { driver: 'file', 'node-name': 'probe', filename: process.execPath, 'read-only': true }
  const argv = [
    // The probe drops root's capabilities, because a guest's QEMU has no capability that lifts the locked memory limit.
    process.getuid?.() === 0 ? ['setpriv', '--bounding-set', '-all', '--inh-caps', '-all'] : [],
    program,
    program === 'qemu-storage-daemon'
      ? ['--chardev', 'stdio,id=qmp', '--monitor', 'chardev=qmp']
      : ['-machine', 'none', '-nodefaults', '-no-user-config', '-display', 'none', '-qmp', 'stdio'],
    ['--blockdev', JSON.stringify({ ...file, locking: 'off', aio: 'io_uring' })],
  ].flat()
  const input = '{"execute":"qmp_capabilities"}{"execute":"quit"}'
  const { status, stderr } = await runToEnd(argv, { input, timeoutMs: PROBE_MS })
  // QEMU 10 does not fail without io_uring. It prints a warning and falls back to threads.
  return status === 0 && !stderr.includes('io_uring')
}

const fileSystemOf = (path: string): Promise<number> =>
  statfs(path).then(
    ({ type }) => type,
    () => 0,
  )

/**
 * Returns whether a file's size is block-aligned. With io_uring QEMU retries the rest of a short read, which XFS
 * refuses with direct I/O at an unaligned end of file.
 */
const endsAtBlock = async (path: string): Promise<boolean> => (await stat(path)).size % BLOCK_BYTES === 0

const suitsRing = async (path: string): Promise<boolean> => WITH_RING.has(await fileSystemOf(path))

async function hasDirectIo(path: string): Promise<boolean> {
  await using file = await open(path, constants.O_RDONLY | constants.O_DIRECT).catch(() => undefined)
  return file !== undefined && !CACHED.has(await fileSystemOf(path))
}
