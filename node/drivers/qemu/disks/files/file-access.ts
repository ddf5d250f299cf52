/**
 * How QEMU opens each file of a disk on this host. The guest sees none of it, so each host takes what it can:
 *
 *   past the host's cache   the top overlay and a base that is the disk's own, where the file system has direct I/O. Other bases stay in the
 *                           cache, because guests share them
 *   through io_uring        every file, where QEMU, the kernel and the file system allow it. Otherwise QEMU uses its threads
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
 * File systems that take direct I/O, and are worse with it. Btrfs and ZFS keep checksums, which go wrong when a guest changes a page while
 * it is written; tmpfs is memory.
 */
const CACHED = new Set([FILE_SYSTEMS.btrfs, FILE_SYSTEMS.zfs, FILE_SYSTEMS.tmpfs])
/** A file system that hangs with io_uring does so under load, which no probe shows. So only those that are tested get it. */
const WITH_RING = new Set([FILE_SYSTEMS.ext4, FILE_SYSTEMS.xfs, FILE_SYSTEMS.btrfs])
/** io_uring needs this kernel. In earlier ones the workers of a ring are not in the guest's control group. */
const RING_KERNEL_MIN = '5.12'
/** QEMU opens a file and ends within milliseconds. A host that boots may need seconds. */
const PROBE_MS = 10_000
const BLOCK_BYTES = 4_096
const OWN_BASE = /^disk\d+\.\d+\.raw$/

/** Adds how `program` is to open the disk's file and those under it. The caller has checked their headers (overlay-header.ts). */
export async function withAccess(disk: DiskFile, program: Tool): Promise<DiskFile> {
  const hasRing = await hasIoUring(program)
  const hasChain = disk.format === 'qcow2' && disk.served === undefined
  // QEMU names a missing file itself.
  const folder = await realpath(dirname(disk.path)).catch(() => dirname(disk.path))
  const chain = hasChain ? await chainUnder(join(folder, basename(disk.path))) : []
  const under = chain.map(async (path) => ({ path, ...(await accessToRead(path, hasRing)) }))
  return { ...disk, ...(await accessToWrite(disk.path, hasRing)), under: await Promise.all(under) }
}

/**
 * A file in the host's cache is written by threads. When a sync of it has failed, the kernel has dropped the pages and lets the next sync
 * succeed. QEMU remembers that failure only for its threads.
 *
 * @param hasRing Whether the program has io_uring.
 */
export async function accessToWrite(path: string, hasRing: boolean): Promise<FileAccess> {
  const isDirect = await hasDirectIo(path)
  return { isDirect, hasRing: hasRing && isDirect && (await endsAtBlock(path)) && (await suitsRing(path)) }
}

export async function accessToRead(path: string, hasRing: boolean): Promise<FileAccess> {
  const isDirect = OWN_BASE.test(basename(path)) && (await hasDirectIo(path)) && (await endsAtBlock(path))
  return { isDirect, hasRing: hasRing && (await suitsRing(path)) }
}

/** Gives a running QEMU files, with io_uring if it takes that. It may be another version than the installed one, so only it can tell. */
export async function tryingRing(add: (hasRing: boolean) => Promise<unknown>): Promise<void> {
  if (!isRingAllowed()) return void (await add(false))
  await add(true).catch(() => add(false))
}

/** The setting is 1 if only privileged processes may use io_uring. A guest's QEMU is none. */
const isRingAllowed = (): boolean =>
  release().localeCompare(RING_KERNEL_MIN, 'en', { numeric: true }) >= 0 &&
  Number(textOf('/proc/sys/kernel/io_uring_disabled')) === 0

/** This map remembers for each program whether its installed version has io_uring. */
const probes = new Map<Tool, { readonly of: string | undefined; readonly hasRing: Promise<boolean> }>()

export async function hasIoUring(program: Tool): Promise<boolean> {
  if (!isRingAllowed()) return false
  const [of, known] = [identityOf(program), probes.get(program)]
  if (known !== undefined && known.of === of) return known.hasRing
  const hasRing = opensWithRing(program)
  probes.set(program, { of, hasRing })
  return hasRing
}

/** The probe fails where QEMU was built without io_uring, or where a filter of system calls or a limit of locked memory refuses a ring. */
async function opensWithRing(program: Tool): Promise<boolean> {
  const file = { driver: 'file', 'node-name': 'probe', filename: process.execPath, 'read-only': true }
  const argv = [
    // A guest's QEMU has no capability that lifts such a limit.
    process.getuid?.() === 0 ? ['setpriv', '--bounding-set', '-all', '--inh-caps', '-all'] : [],
    program,
    program === 'qemu-storage-daemon'
      ? ['--chardev', 'stdio,id=qmp', '--monitor', 'chardev=qmp']
      : ['-machine', 'none', '-nodefaults', '-no-user-config', '-display', 'none', '-qmp', 'stdio'],
    ['--blockdev', JSON.stringify({ ...file, locking: 'off', aio: 'io_uring' })],
  ].flat()
  const input = '{"execute":"qmp_capabilities"}{"execute":"quit"}'
  const { status, stderr } = await runToEnd(argv, { input, timeoutMs: PROBE_MS })
  // QEMU 10 goes on with threads, and warns.
  return status === 0 && !stderr.includes('io_uring')
}

const fileSystemOf = (path: string): Promise<number> =>
  statfs(path).then(
    ({ type }) => type,
    () => 0,
  )

/** With io_uring QEMU repeats the rest of a short read, which XFS refuses with direct I/O at a file's end that is not aligned. */
const endsAtBlock = async (path: string): Promise<boolean> => (await stat(path)).size % BLOCK_BYTES === 0

const suitsRing = async (path: string): Promise<boolean> => WITH_RING.has(await fileSystemOf(path))

async function hasDirectIo(path: string): Promise<boolean> {
  await using file = await open(path, constants.O_RDONLY | constants.O_DIRECT).catch(() => undefined)
  return file !== undefined && !CACHED.has(await fileSystemOf(path))
}
