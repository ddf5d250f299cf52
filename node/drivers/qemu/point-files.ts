/**
 * Reads files from the disks of a recovery point. The kernel of this host never sees their file systems, which a guest may have forged:
 * libguestfs mounts them in a small VM of its own. That VM reads the disks from the chunk store, through this process.
 *
 *   chunk store ──NBD, read-only──▶ the VM of libguestfs ──▶ guestfish ──its standard output──▶ `write`
 */
import { once } from 'node:events'
import { mkdtempDisposable } from 'node:fs/promises'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { answerReads } from '../../../storage/files/bases/base-connection.ts'
import type { Stores } from '../../../storage/files/import/ingest.ts'
import { type ImageContent, openContent } from '../../../storage/files/export/image-content.ts'
import type { FileEntry, FilesOrder, ReadFiles } from '../point-files.ts'
import { mountHolding, mountsOf } from './agent/guest-mounts.ts'
import { Guestfish, quoted } from './guestfish.ts'
import { answer } from '../common/waits.ts'

/**
 * The most concurrent readers of files in recovery points. Each reader runs a libguestfs VM with MEMORY_MIB, in
 * addition to this host's guests.
 */
const AT_ONCE_MAX = 2
const MEMORY_MIB = 768
/** The number of directory entries whose details are requested at once. */
const BATCH = 64
/** The file types, by the upper four bits of `st_mode`. */
const TYPES: Readonly<Record<number, string>> = {
  1: 'pipe',
  2: 'device',
  4: 'directory',
  6: 'device',
  8: 'file',
  10: 'link',
  12: 'socket',
}

type Write = (bytes: Uint8Array) => Promise<void>

/**
 * Returns the function that lists and reads the files of recovery points.
 * @param accelerator Returns this host's accelerator. Left to itself, libguestfs would use even a /dev/kvm that cannot
 * run guests, and hang.
 */
export function openPointFiles(stores: Stores, accelerator: () => string): ReadFiles {
  let running = 0
  return (order, take, done) => {
    const stopping = new AbortController()
    let room = Promise.withResolvers<void>()
    const write: Write = async (bytes) => {
      stopping.signal.throwIfAborted()
      room = Promise.withResolvers()
      if (!take(bytes)) await room.promise
    }
    const run = async (): Promise<void> => {
      if (running >= AT_ONCE_MAX)
        throw new GodwitError({
          code: 'BUSY',
          vm: order.name,
          by: `${AT_ONCE_MAX} other readers of files on this host`,
        })
      running++
      await read({ stores, hasKvm: accelerator() === 'kvm' }, order, write, stopping).finally(() => running--)
    }
    answer(run(), done)
    return {
      resume: () => room.resolve(),
      cancel() {
        stopping.abort(new GodwitError({ code: 'CANCELLED', what: 'the reading of files' }))
        room.resolve()
      },
    }
  }
}

async function read(
  { hasKvm, stores }: { readonly stores: Stores; readonly hasKvm: boolean },
  order: FilesOrder,
  write: Write,
  stopping: AbortController,
): Promise<void> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'godwit-files-'))
  const fish = new Guestfish(stopping.signal)
  const servers: Server[] = []
  try {
    await fish.run('set-backend direct', `set-memsize ${MEMORY_MIB}`, `set-tmpdir ${quoted(folder.path)}`)
    if (!hasKvm) await fish.run('set-backend-setting force_tcg 1')
    for (const [index, { bytes, image }] of order.disks.entries()) {
      const path = join(folder.path, `disk${index}`)
      const content = await openContent(stores, image)
      const server = serve({ ...content, bytes: Math.max(bytes, content.bytes) }, image, stopping)
      servers.push(server)
      await once(server.listen(path), 'listening')
      await fish.run(`add "" format:raw protocol:nbd ${quoted(`server:unix:${path}`)} readonly:true`)
    }
    await fish.run('run')
    await mount(fish, order)
    await { ls: list, get, tar }[order.action](fish, order, write)
  } catch (error) {
    throw stopping.signal.aborted ? stopping.signal.reason : error
  } finally {
    await fish.close()
    for (const server of servers) server.close()
  }
}

/** Serves an image over NBD. A failed read aborts the whole operation with that read's error. */
const serve = (content: ImageContent, path: string, stopping: AbortController): Server =>
  createServer((socket) =>
    answerReads(socket, { ...content, path, failed: (error) => stopping.abort(error) }),
  )

/**
 * Mounts the file system that the user has named. By default it mounts the file systems of the detected operating
 * system at their usual places, or else the only file system.
 */
async function mount(fish: Guestfish, order: FilesOrder): Promise<void> {
  const { filesystem, name } = order
  const [root, ...others] = filesystem === undefined ? await fish.lines('inspect-os') : []
  if (root !== undefined && others.length === 0) return mountSystem(fish, root, order)
  const found = await listFilesystems(fish)
  const [device] =
    (filesystem === undefined && found.length === 1
      ? found[0]
      : found.find(([each]) => each === filesystem)) ?? []
  if (device !== undefined) return fish.run(`mount-ro ${quoted(device)} /`)
  throw refused(
    found.length === 0
      ? `the disks of ${name} have no file system that libguestfs can read`
      : `name a file system of ${name} with --filesystem: ${choices(found)}`,
  )
}

/**
 * Mounts the file systems of an operating system. A failed mount matters only for a path below its mount point, because
 * the guest's fstab may name disks that the VM did not have at that time.
 */
async function mountSystem(fish: Guestfish, root: string, { name, path }: FilesOrder): Promise<void> {
  const inspected = await fish.pairs(`inspect-get-mountpoints ${quoted(root)}`)
  await fish.run(`mount-ro ${quoted(root)} /`)
  const hasFstab = await fish.holds('-is-file /etc/fstab followsymlinks:true')
  const fstab = hasFstab ? String(await fish.bytes('-cat /etc/fstab')) : ''
  const mounts = mountsOf(fstab, inspected, await fish.lines('list-devices'))
  const mounted = new Set<string>()
  for (const { at, device } of mounts)
    if (device !== undefined && (await tryMount(fish, device, at))) mounted.add(at)
  const at = mountHolding(mounts, path)?.at
  // A guest that ran without the disk has written its files below the mount point, and those files can be read.
  if (at === undefined || mounted.has(at) || (await hasContent(fish, path))) return
  await fish.run('umount-all')
  throw refused(
    `the fstab of ${name} has a file system at ${at} that could not be mounted, so ${path} cannot be read. If it is on ` +
      `a disk, leave ${at} out of the path and name it with --filesystem: ${choices(await listFilesystems(fish))}`,
  )
}

/** Returns whether the mount has succeeded. guestfish prints no status for a command that may fail. */
async function tryMount(fish: Guestfish, device: string, at: string): Promise<boolean> {
  const before = await fish.lines('mounts')
  await fish.run(`-mount-ro ${quoted(device)} ${quoted(at)}`)
  return (await fish.lines('mounts')).length > before.length
}

/** Returns whether the path exists and is not an empty folder. */
async function hasContent(fish: Guestfish, path: string): Promise<boolean> {
  if (!(await fish.holds(`is-dir ${quoted(path)} followsymlinks:true`)))
    return fish.holds(`exists ${quoted(path)}`)
  return (await fish.bytes(`ls0 ${quoted(path)} -`)).length > 0
}

const listFilesystems = async (fish: Guestfish): Promise<[string, string][]> =>
  (await fish.pairs('list-filesystems')).filter(([, type]) => !['swap', 'unknown'].includes(type))

const choices = (found: [string, string][]): string =>
  found
    .slice(0, 16)
    .map(([device, type]) => `${device} (${type})`)
    .join(', ')

async function get(fish: Guestfish, order: FilesOrder, write: Write): Promise<void> {
  const path = quoted(order.path)
  if (!(await fish.holds(`is-file ${path} followsymlinks:true`))) {
    if (!(await fish.holds(`exists ${path}`))) throw missing(order)
    if (!(await fish.holds(`is-dir ${path} followsymlinks:true`)))
      throw refused(`${order.path} is neither a regular file nor a folder`)
    const why = `${order.path} is a folder: get needs --to for it, and ls lists it`
    throw new GodwitError({ code: 'USAGE', why, cause: { code: 'is-folder' } })
  }
  await fish.last(`download ${path} -`, write)
}

async function tar(fish: Guestfish, order: FilesOrder, write: Write): Promise<void> {
  const path = quoted(order.path)
  if (!(await fish.holds(`exists ${path}`))) throw missing(order)
  if (!(await fish.holds(`is-dir ${path} followsymlinks:true`)))
    throw refused(`${order.path} is not a folder; get reads a file`)
  // Links are resolved first, because tar-out would follow an absolute link out of the guest's file systems.
  const folder = (await fish.bytes(`realpath ${path}`)).subarray(0, -1)
  await fish.last(`tar-out ${quoted(folder)} - numericowner:true`, write)
}

async function list(fish: Guestfish, order: FilesOrder, write: Write): Promise<void> {
  const { path } = order
  const isDirectory = await fish.holds(`is-dir ${quoted(path)} followsymlinks:true`)
  if (!isDirectory && !(await fish.holds(`exists ${quoted(path)}`))) throw missing(order)
  // Latin-1 keeps the bytes of a name that is not UTF-8.
  const names = isDirectory
    ? (await fish.bytes(`ls0 ${quoted(path)} -`)).toString('latin1').split('\0').slice(0, -1).sort()
    : [Buffer.from(path).toString('latin1')]
  const folder = Buffer.from(isDirectory ? `${path}/` : '')
  const entryOf = async (text: string): Promise<FileEntry> => {
    const name = Buffer.from(text, 'latin1')
    const whole = quoted(Buffer.concat([folder, name]))
    const stat = new Map(await fish.pairs(`-lstatns ${whole}`))
    const [mode = 0, bytes = 0, modifiedS = 0] = ['st_mode', 'st_size', 'st_mtime_sec'].map((key) =>
      Number(stat.get(key) ?? 0),
    )
    const type = TYPES[mode >> 12] ?? 'unknown'
    const target = type === 'link' ? (await fish.bytes(`-readlink ${whole}`)).toString().slice(0, -1) : ''
    const owner = `${stat.get('st_uid') ?? ''}:${stat.get('st_gid') ?? ''}`
    // `toJSON` returns null for a timestamp outside the range of `Date`.
    const modified = new Date(modifiedS * 1_000).toJSON() as string | null
    return {
      name: name.toString(),
      type,
      mode: (mode & 0o7777).toString(8).padStart(4, '0'),
      owner,
      bytes,
      modified,
      target,
    }
  }
  for (let at = 0; at < names.length; at += BATCH) {
    const entries = await Promise.all(names.slice(at, at + BATCH).map(entryOf))
    await write(Buffer.from(entries.map((entry) => `${JSON.stringify(entry)}\n`).join('')))
  }
}

const refused = (why: string): GodwitError => new GodwitError({ code: 'USAGE', why })

const missing = ({ name, path }: FilesOrder): GodwitError =>
  new GodwitError({ code: 'NO_FILE', vm: name, path })
