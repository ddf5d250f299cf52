/**
 * Stores copies of the journals of other peers, in a folder for each peer, with a core for each boot like the peer's
 * own. Folders are opened to add a page or answer a query, and closed again, so copies take no memory meanwhile.
 */
import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type Hypercore from 'hypercore'
import { codec } from '../../protocols/codec.ts'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import {
  JOURNAL_COPY_BOOTS_MAX,
  JOURNAL_COPY_ENTRIES_MAX,
  JOURNAL_REPLACED_MAX,
  JOURNALS_REPLACED_MAX,
  JOURNALS_KEPT_MAX,
} from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { bytes, integer, number, record } from '../../protocols/shape.ts'
import type { JournalHead, JournalPosition } from '../../protocols/journal/messages.ts'
import type { AddedPage, CopiedJournal, JournalCheck, JournalCopies, JournalEntry } from '../journal.ts'
import { checkFolder, hashOf } from './audit.ts'
import { bootsIn, entryAt, isConfirmed, newestIn, pathOf, withCore } from './cores.ts'
import { entryCodec, linkIn } from './entries.ts'
import { addPage, OtherHistory, type Page, pageCodec } from './pages.ts'
import { coreKeyOf, openCore } from './remote-core.ts'

/** The metadata that a copy of another peer's journal stores with its hypercore. */
const noteCodec = codec(
  'journal-copy',
  record({
    next: integer(0, 2 ** 40),
    /** The time at which the last page of journal entries arrived, by the clock of this host. */
    atMs: number(0, Number.MAX_SAFE_INTEGER),
    publicKey: bytes(32, 32),
    signature: bytes(64, 64),
  }),
)
type Note = ReturnType<typeof noteCodec.decode>
const NOTE = 'godwit'

/**
 * The longest span of entries that a power cut can plausibly remove from a journal. Linux writes files back within half
 * a minute.
 */
const LOST_MS = 60_000

type Options = {
  readonly folder: string
  /** Returns the public key that a peer's id contains. */
  readonly keyOf: (peer: PeerId) => Uint8Array
  readonly wallMs: () => number
}

export function openJournalCopies({
  folder,
  keyOf,
  wallMs,
}: Options): JournalCopies & { close(): Promise<void> } {
  /**
   * The queue that runs accesses to the journal copies one at a time, because a Hypercore's folder can be open only
   * once.
   */
  let queue: Promise<unknown> = Promise.resolve()
  const answer = <T>(done: Done<T>, run: () => Promise<T>): void => {
    const next = queue.then(run)
    queue = next.catch(() => {})
    next.then(
      (value) => done(ok(value)),
      (error: unknown) => done(failed(failureOf(error))),
    )
  }
  const folderOf = (owner: PeerId): string => join(folder, owner)
  const list = async (): Promise<CopiedJournal[]> => {
    const copies: CopiedJournal[] = []
    for (const peer of await owners()) {
      const found = await newest(folderOf(peer)).catch(() => undefined)
      copies.push({ peer, atMs: found?.note.atMs ?? 0 })
    }
    return copies
  }
  const makeRoom = async (): Promise<void> => {
    if ((await owners()).length < JOURNALS_KEPT_MAX) return
    const [oldest] = (await list()).toSorted((a, b) => a.atMs - b.atMs)
    if (oldest !== undefined) await rm(folderOf(oldest.peer), { recursive: true })
  }
  const owners = async (): Promise<string[]> => [
    ...new Set((await namesIn(folder)).map((name) => name.replace(/-\d+$/, ''))),
  ]
  /**
   * Returns the quarantined copies of a peer's earlier journals, oldest first, with the time at which each was
   * quarantined.
   */
  const asideOf = async (owner: PeerId): Promise<{ path: string; atMs: number }[]> =>
    (await namesIn(folder))
      .filter((name) => name.startsWith(`${owner}-`))
      .map((name) => ({ path: join(folder, name), atMs: Number(name.slice(owner.length + 1)) }))
      .toSorted((a, b) => a.atMs - b.atMs)
  const putAside = async (owner: PeerId): Promise<void> => {
    const all = (await namesIn(folder)).filter((name) => name.includes('-'))
    const own = await asideOf(owner)
    // At the limit on quarantined journal copies, the current copy is deleted instead of an older copy. The earliest
    // copies are the best evidence, and a dishonest peer may replace its journal again and again.
    if (own.length >= JOURNAL_REPLACED_MAX || all.length >= JOURNALS_REPLACED_MAX)
      return rm(folderOf(owner), { recursive: true })
    await rename(folderOf(owner), join(folder, `${owner}-${wallMs()}`))
  }

  return {
    position: (owner, head, done) =>
      answer(done, async () => {
        const position = await positionIn(folderOf(owner))
        if (position === undefined || head === undefined || !isBehind(head, position)) return { position }
        await putAside(owner)
        return { replaced: 'its journal ends before the copy does, as after a restore of its data folder' }
      }),
    add: (owner, bytes, done) =>
      answer(done, async () => {
        const page = pageCodec.decode(bytes)
        if (!isConfirmed(keyOf(owner), page.boot, page.publicKey, page.signature))
          throw new GodwitError({
            code: 'FRAME_INVALID',
            at: 'journal-page',
            expected: 'the signature of the peer',
          })
        if (!(await owners()).includes(owner)) await makeRoom()
        const replaced = await whyReplaced(folderOf(owner), page)
        if (replaced === undefined)
          try {
            return await add(folderOf(owner), page, wallMs())
          } catch (error) {
            if (!(error instanceof OtherHistory)) throw error
          }
        await putAside(owner)
        return {
          entries: [],
          replaced: replaced ?? 'it has signed another history than the one that was copied',
        }
      }),
    list: (done) => answer(done, list),
    tail: (owner, limit, done, query = {}) =>
      answer(done, async () => {
        const found = await newestIn(folderOf(owner), limit, query)
        for (const { path } of (await asideOf(owner)).reverse())
          if (found.length < limit) found.unshift(...(await newestIn(path, limit - found.length, query)))
        return found
      }),
    check: (owner, done) =>
      answer<JournalCheck[]>(done, async () => {
        const options = { keyOf: signedKey(keyOf(owner)) }
        const checks: JournalCheck[] = []
        for (const { atMs, path } of await asideOf(owner)) {
          const older = await checkFolder(path, options)
          const why = 'the peer has another journal since then; this copy of the older one is kept'
          const bad = { index: 0, atMs, text: '', why }
          checks.push(...older.map((check) => (check.bad === undefined ? { ...check, bad } : check)))
        }
        return [...checks, ...(await checkFolder(folderOf(owner), options))]
      }),
    close: async () => {
      await queue
    },
  }
}

/** Lists the current and quarantined copies of other peers' journals in the folder, without temporary files. */
const namesIn = async (folder: string): Promise<string[]> =>
  (await readdir(folder).catch(() => [])).filter((name) => /^\w+(-\d+)?$/.test(name))

const isBehind = (head: JournalHead, { boot, length }: JournalPosition): boolean =>
  head.boot < boot || (head.boot === boot && head.length < length)

/**
 * Returns why a page shows that the peer's journal was replaced, or `undefined` if it does not. The first entry of a
 * boot links to the previous boot's journal, which must match the copy. A power cut may remove the end of a journal, so
 * a few seconds may be missing there.
 */
async function whyReplaced(folder: string, { boot, entries, first }: Page): Promise<string | undefined> {
  const [entry] = entries
  const boots = await bootsIn(folder)
  const before = boots.filter((each) => each < boot).at(-1)
  if (entry === undefined || first !== 0 || before === undefined || boots.includes(boot)) return undefined
  const link = linkIn(entryCodec.decode(entry.value))
  if (link === undefined || link.boot > before) return undefined
  if (link.boot < before) return 'it knows nothing of its newest starts, of which there is a copy'
  return withCore(pathOf(folder, before), async (core) => {
    const { length } = core
    if (length > link.length) {
      const lost = await entryAt(core, link.length)
      const last = await entryAt(core, length - 1)
      const lostMs = (last?.atMs ?? 0) - (lost?.atMs ?? 0)
      return lostMs > LOST_MS
        ? `${length - link.length} entries are gone, of which there is a copy`
        : undefined
    }
    const hash = length === link.length && link.hash !== '' ? await hashOf(core) : undefined
    return hash !== undefined && hash !== link.hash
      ? 'an earlier start has another content than the copy'
      : undefined
  }).catch(() => undefined)
}

/**
 * Returns the position up to which a journal has been copied. A damaged copy is deleted, because the peer is about to
 * send the missing entries.
 */
async function positionIn(folder: string): Promise<JournalPosition | undefined> {
  for (const boot of (await bootsIn(folder)).reverse()) {
    const found = await newest(folder).catch(() => undefined)
    if (found !== undefined) return found.position
    await rm(pathOf(folder, boot), { recursive: true })
  }
  return undefined
}

/** Returns the position and metadata of the copied journal of the peer's newest boot. */
async function newest(folder: string): Promise<{ position: JournalPosition; note: Note } | undefined> {
  const boot = (await bootsIn(folder)).at(-1)
  if (boot === undefined) return undefined
  const core = await openCore(pathOf(folder, boot))
  try {
    const note = await noteOf(core)
    if (note === undefined) return undefined
    return { position: { boot, length: core.length, next: note.next }, note }
  } finally {
    await core.close()
  }
}

/** Returns a function that reads the key of a journal copy, and throws unless the peer has signed that key. */
const signedKey =
  (identity: Uint8Array) =>
  async (boot: number, core: Hypercore): Promise<Uint8Array> => {
    const note = await noteOf(core)
    if (note === undefined || !isConfirmed(identity, boot, note.publicKey, note.signature))
      throw new Error('the peer has not signed its key')
    return note.publicKey
  }

async function noteOf(core: Hypercore): Promise<Note | undefined> {
  const bytes = await core.getUserData(NOTE)
  return bytes === null ? undefined : noteCodec.decode(bytes)
}

async function add(folder: string, page: Page, atMs: number): Promise<AddedPage> {
  const { boot, entries, first, publicKey, signature } = page
  await mkdir(folder, { recursive: true })
  const core = await openCopy(pathOf(folder, boot), publicKey)
  try {
    await addPage(core, page)
    const next = first + entries.length
    await core.setUserData(NOTE, Buffer.from(noteCodec.encode({ next, atMs, publicKey, signature })))
    const oldest = next - JOURNAL_COPY_ENTRIES_MAX
    if (oldest > 0) await core.clear(Math.max(0, oldest - entries.length), oldest)
    const added: JournalEntry[] = []
    for (let index = first; index < next; index++) {
      const entry = await entryAt(core, index)
      if (entry !== undefined && linkIn(entry) === undefined) added.push(entry)
    }
    return { position: { boot, length: core.length, next }, entries: added }
  } finally {
    await core.close()
    const boots = await bootsIn(folder)
    for (const old of boots.slice(0, -JOURNAL_COPY_BOOTS_MAX))
      await rm(pathOf(folder, old), { recursive: true })
  }
}

async function openCopy(path: string, publicKey: Uint8Array): Promise<Hypercore> {
  const signer = Buffer.from(publicKey)
  return openCore(path, {
    key: await coreKeyOf(signer),
    manifest: { version: 1, signers: [{ publicKey: signer }] },
  })
}
