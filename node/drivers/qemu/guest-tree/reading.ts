/**
 * Reads files from the disks of a recovery point. The kernel of this host never sees their file systems, which a guest may have forged:
 * libguestfs mounts them in a small VM of its own. That VM reads the disks from the chunk store, through this process.
 *
 *   chunk store ──NBD, read-only──▶ the VM of libguestfs ──▶ guestfish ──its standard output──▶ `write`
 */
import { addAbortListener, once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { answerReads } from '../../../../storage/files/bases/base-connection.ts'
import type { Stores } from '../../../../storage/files/import/ingest.ts'
import { type ImageContent, openContent } from '../../../../storage/files/export/image-content.ts'
import type { FileEntry, FilesOrder } from '../../point-files.ts'
import { membersOf, mountsOf } from '../../../vm/containers/container-members.ts'
import { word } from './appliance.ts'
import { describeLocked } from './filesystems.ts'
import { type OpenTree, openTree, refused, shown } from './open-tree.ts'
import { bytesOf, type Found, isHidden, isWithin, type Region, textOf } from './tree.ts'
import { Guestfish, quoted } from '../guestfish.ts'

const MEMORY_MIB = 768
/** The number of directory entries whose details are requested at once. */
const BATCH = 64

type Write = (bytes: Uint8Array) => Promise<void>

type Host = { readonly stores: Stores; readonly hasKvm: boolean }

/** A VM of libguestfs that has mounted one tree. */
export class Reader {
  readonly #stopping = new AbortController()
  readonly #fish = new Guestfish(this.#stopping.signal)
  readonly #servers: Server[] = []
  #folder: string | undefined
  #tree: OpenTree | undefined

  static async open(host: Host, order: FilesOrder, signal: AbortSignal): Promise<Reader> {
    const reader = new Reader()
    try {
      await reader.#unlessStopped(signal, () => reader.#mount(host, order))
      return reader
    } catch (error) {
      await reader.close()
      throw error
    }
  }

  get isOpen(): boolean {
    return !this.#stopping.signal.aborted && !this.#fish.hasEnded
  }

  /** @throws GodwitError FILES_PARTIAL after the last byte of an answer that may lack something. */
  answer(order: FilesOrder, write: Write, signal: AbortSignal): Promise<void> {
    return this.#unlessStopped(signal, () => answerOrder(this.#fish, this.#tree as OpenTree, order, write))
  }

  /** Never rejects, because nobody waits for the end of an idle reader. */
  async close(): Promise<void> {
    await this.#fish.close()
    for (const server of this.#servers) server.close()
    if (this.#folder !== undefined) await rm(this.#folder, { recursive: true, force: true }).catch(() => {})
  }

  async #mount({ hasKvm, stores }: Host, order: FilesOrder): Promise<void> {
    const fish = this.#fish
    const folder = (this.#folder = await mkdtemp(join(tmpdir(), 'godwit-files-')))
    await fish.run('set-backend direct', `set-memsize ${MEMORY_MIB}`, `set-tmpdir ${quoted(folder)}`)
    if (!hasKvm) await fish.run('set-backend-setting force_tcg 1')
    for (const [index, { bytes, image }] of order.disks.entries()) {
      const path = join(folder, `disk${index}`)
      const content = await openContent(stores, image)
      const server = serve({ ...content, bytes: Math.max(bytes, content.bytes) }, image, this.#stopping)
      this.#servers.push(server)
      await once(server.listen(path), 'listening')
      await fish.run(`add "" format:raw protocol:nbd ${quoted(`server:unix:${path}`)} readonly:true`)
    }
    await fish.run('run')
    this.#tree = await openTree(fish, order)
  }

  /** Runs the work of one command, whose `signal` ends this reader. Fails with the reason of such an end. */
  async #unlessStopped(signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    const stopping = this.#stopping
    using _listener = addAbortListener(signal, () => stopping.abort(signal.reason))
    try {
      await work()
    } catch (error) {
      throw stopping.signal.aborted ? stopping.signal.reason : error
    }
  }
}

/** Serves an image over NBD. A failed read aborts the whole operation with that read's error. */
const serve = (content: ImageContent, path: string, stopping: AbortController): Server =>
  createServer((socket) =>
    answerReads(socket, { ...content, path, failed: (error) => stopping.abort(error) }),
  )

type Request = OpenTree & {
  readonly fish: Guestfish
  readonly order: FilesOrder
  readonly found: Found
  readonly write: Write
}

async function answerOrder(fish: Guestfish, open: OpenTree, order: FilesOrder, write: Write): Promise<void> {
  const { action, name, path } = order
  const found = await open.tree.find(bytesOf(path))
  const request = { ...open, fish, order, found, write }
  const below = open.tree
    .regionsBelow(found.path)
    .filter(({ at, state }) => state !== 'memory' && (action === 'tar' || posix.dirname(at) === found.path))
  // A volume that fstab does not name is taken to hide no file of the system.
  const unplaced = open.isSystem && found.type === 'file' ? [] : open.unplaced
  const doubts = [
    ...[found.region, ...below].filter(({ why }) => why !== undefined).map(describe),
    ...unplaced.map((each) => `${describeLocked(each)} cannot be read`),
  ]
  const why = shown(doubts.join('; '))
  if (found.type === undefined && why !== '') {
    const hint =
      found.region.state === 'memory'
        ? ''
        : `. To read a file system as it is, name it with --filesystem: ${open.choices}`
    throw refused(`${path.slice(0, 200)} of ${name} cannot be read: ${why}${hint}`)
  }
  if (found.type === undefined) throw await whyMissing(request)
  await { ls: list, get, tar }[action](request)
  if (why !== '') throw new GodwitError({ code: 'FILES_PARTIAL', vm: name, why })
}

const describe = ({ at, why }: Region): string => `${at} ${why}`

async function whyMissing({ appliance, found, order }: Request): Promise<GodwitError> {
  const { filesystem, name, path, sidecar, spec } = order
  const owner = membersOf(spec).find((member) =>
    mountsOf(spec, member).some((mount) => isWithin(path, mount.path)),
  )?.sidecar
  if (owner !== undefined && (sidecar ?? filesystem) === undefined)
    return refused(`${path} is in the sidecar ${owner} of ${name}: add --sidecar ${owner}`)
  // A file that its folder lists is damaged, not absent.
  const isListed = (await appliance.names(posix.dirname(found.path))).includes(posix.basename(found.path))
  if (isListed)
    return new GodwitError({
      code: 'FILES_UNREADABLE',
      why: `${shown(found.path)} is damaged, or a loop of links`,
    })
  return new GodwitError({ code: 'NO_FILE', vm: name, path })
}

async function get({ fish, found, order, write }: Request): Promise<void> {
  if (found.type === 'directory') {
    const why = `${order.path} is a folder: get needs --to for it, and ls lists it`
    throw new GodwitError({ code: 'USAGE', why, cause: { code: 'is-folder' } })
  }
  if (found.type !== 'file') throw refused(`${order.path} is neither a regular file nor a folder`)
  await fish.stream(`download ${word(found.path)} -`, write)
}

async function tar({ appliance, fish, found, order, tree, write }: Request): Promise<void> {
  if (found.type !== 'directory') throw refused(`${order.path} is not a folder; get reads a file`)
  const hidden = tree.regionsBelow(found.path).filter(isHidden)
  const leftOut = hidden.map(({ at }) => posix.relative(found.path, at))
  await fish.stream(await appliance.archiveCommand(found.path, leftOut), write)
}

async function list({ appliance, fish, found, order, write }: Request): Promise<void> {
  const entryOf = async (name: string, path: string): Promise<FileEntry> => {
    const { stat, target = '', type = 'unknown' } = (await appliance.entry(path)) ?? {}
    const [mode = 0, bytes = 0, modifiedS = 0] = ['st_mode', 'st_size', 'st_mtime_sec'].map((key) =>
      Number(stat?.get(key) ?? 0),
    )
    const owner = `${stat?.get('st_uid') ?? ''}:${stat?.get('st_gid') ?? ''}`
    // `toJSON` returns null for a timestamp outside the range of `Date`.
    const modified = new Date(modifiedS * 1_000).toJSON() as string | null
    return {
      name,
      type,
      mode: (mode & 0o7777).toString(8).padStart(4, '0'),
      owner,
      bytes,
      modified,
      target: textOf(target),
    }
  }
  const send = (entries: readonly FileEntry[]): Promise<void> =>
    write(Buffer.from(entries.map((entry) => `${JSON.stringify(entry)}\n`).join('')))
  if (found.type !== 'directory') return send([await entryOf(order.path, found.path)])
  // Unlike `appliance.names`, this fails for a folder that cannot be read.
  const names = (await fish.bytes(`ls0 ${word(found.path)} -`))
    .toString('latin1')
    .split('\0')
    .slice(0, -1)
    .sort()
  for (let at = 0; at < names.length; at += BATCH) {
    const batch = names.slice(at, at + BATCH)
    await send(await Promise.all(batch.map((name) => entryOf(textOf(name), posix.join(found.path, name)))))
  }
}
