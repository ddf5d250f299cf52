/**
 * The journal on hypercore: signed and hash-chained, with one core for each boot in a folder of its own.
 *
 * hypercore does not fsync, so a power cut may remove the end of a core. Continuing it under the same key would fork
 * its history, and a peer that had replicated the first history would reject the core for good. Hence every boot has a
 * new key, derived from the seed and a boot number that the store has made durable.
 *
 * hypercore's process starts with the first batch, which waits longer than later ones, because a starting peer needs
 * the CPU for other work. A peer without entries never starts it.
 */
import { mkdir, rm } from 'node:fs/promises'
import type Hypercore from 'hypercore'
import { elapsedMs } from '../../protocols/dates.ts'
import { failureOf } from '../../protocols/errors.ts'
import {
  JOURNAL_AGE_MS_MAX,
  JOURNAL_BOOTS_KEPT,
  JOURNAL_COPY_BOOTS_MAX,
  JOURNAL_ENTRIES_MAX,
  JOURNAL_QUEUE_MAX,
  JOURNAL_TAIL_MAX,
} from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { JournalHead, JournalPosition } from '../../protocols/journal/messages.ts'
import { turns } from '../files/system/turns.ts'
import type { Journal, JournalCheck, JournalEntry, JournalQuery } from '../journal.ts'
import { checkFolder, hashOf } from './audit.ts'
import { bootsIn, entryAt, keyPairOf, newestIn, pathOf, signBootKey, withCore } from './cores.ts'
import { entryCodec, linkEntry, truncate } from './entries.ts'
import { makePage, pageCodec } from './pages.ts'
import { openCore } from './remote-core.ts'

export type HypercoreJournal = Journal & {
  /** Writes all waiting journal entries and closes the hypercore. Later entries are dropped. */
  close(): Promise<void>
}

export type Boot = {
  readonly folder: string
  /** The 32-byte secret seed of this peer's identity key. */
  readonly seed: Uint8Array
  /** The boot number, which must never have been used with this seed. */
  readonly boot: number
}

/**
 * How long journal entries are collected before they are written. A crash of this process loses at most the entries of
 * this period.
 */
const BATCH_MS = 1_000
/**
 * The first batch of journal entries after a boot is collected for `FIRST_BATCH_MS`, unless it reaches
 * `FIRST_BATCH_ENTRIES` entries.
 */
const FIRST_BATCH_MS = 60_000
const FIRST_BATCH_ENTRIES = 16
/** The number of journal entries between two checks for expired entries, which typically is some hours of events. */
const TRIM_ENTRIES = 256

/** Returns the journal of one boot. Its files are opened only when they are first needed. */
export const openJournal = (boot: Boot): HypercoreJournal => new BootJournal(boot)

class BootJournal implements HypercoreJournal {
  readonly #boot: Boot
  #waiting: JournalEntry[] = []
  /** The number of journal entries that were dropped since the last batch because the queue was full. */
  #dropped = 0
  #timer: NodeJS.Timeout | undefined
  #timerMs = 0
  #core: Hypercore | undefined
  /** The index of the first journal entry that is kept, and the Hypercore's length when old entries were last dropped. */
  #kept = { first: 0, length: 0 }
  #isOpened = false
  #closed = false
  /** The queue that runs writes and reads one at a time. */
  readonly #enqueue = turns()

  constructor(boot: Boot) {
    this.#boot = boot
  }

  append(entry: JournalEntry): void {
    if (this.#closed) return
    if (this.#waiting.length >= JOURNAL_QUEUE_MAX) {
      this.#waiting.shift()
      this.#dropped++
    }
    this.#waiting.push(truncate(entry))
    const first = !this.#isOpened && this.#waiting.length < FIRST_BATCH_ENTRIES
    // After a failed write, the next journal entry schedules another write, because the disk may have space by then.
    this.#flushWithin(first ? FIRST_BATCH_MS : BATCH_MS)
  }

  /** Schedules a flush in `ms`, unless a flush with the same or a shorter delay is already scheduled. */
  #flushWithin(ms: number): void {
    if (this.#timer !== undefined && ms >= this.#timerMs) return
    clearTimeout(this.#timer)
    this.#timerMs = ms
    // This starts hypercore's process while the batch is still being collected.
    void this.#enqueue(async () => this.#core?.ready()).catch(() => {})
    this.#timer = setTimeout(() => void this.#enqueue(() => this.#flush()).catch(() => {}), ms).unref()
  }

  tail(limit: number, done: Done<JournalEntry[]>, query: JournalQuery = {}): void {
    this.#answer(done, () => newestIn(this.#boot.folder, limit, query, this.#open()))
  }

  page(after: JournalPosition | undefined, done: Done<Uint8Array | undefined>): void {
    this.#answer(done, () => this.#page(after))
  }

  head(done: Done<JournalHead | undefined>): void {
    this.#answer(done, () => {
      const isUnwritable = this.#isOpened && this.#core === undefined
      const { boot } = this.#boot
      return Promise.resolve(isUnwritable ? undefined : { boot, length: this.#core?.length ?? 0 })
    })
  }

  check(done: Done<JournalCheck[]>): void {
    const { folder, seed } = this.#boot
    const keyOf = (boot: number): Promise<Uint8Array> => Promise.resolve(keyPairOf(seed, boot).publicKey)
    this.#answer(done, () => checkFolder(folder, { keyOf, open: this.#open() }))
  }

  async close(): Promise<void> {
    this.#closed = true
    await this.#enqueue(() => this.#flush()).catch(() => {})
    await this.#core?.close()
  }

  /** Flushes the waiting entries, so that `read` sees them, and passes its result to `done`. */
  #answer<T>(done: Done<T>, read: () => Promise<T>): void {
    const run = async (): Promise<T> => {
      await this.#flush()
      return read()
    }
    this.#enqueue(run).then(
      (value) => done(ok(value)),
      (error: unknown) => done(failed(failureOf(error))),
    )
  }

  #open(): { readonly boot: number; readonly core: Hypercore | undefined } {
    return { boot: this.#boot.boot, core: this.#core }
  }

  async #flush(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#waiting.length === 0) return
    const core = (this.#core ??= await this.#openOwn())
    const first = this.#waiting[0] as JournalEntry
    const lost = this.#dropped === 0 ? [] : [lostEntry(this.#dropped, first)]
    const batch = this.#waiting.splice(0)
    const dropped = this.#dropped
    this.#dropped = 0
    try {
      await core.append([...lost, ...batch].map((entry) => entryCodec.encode(entry)))
    } catch (error) {
      this.#waiting.unshift(...batch)
      this.#dropped += dropped
      this.#core = undefined
      await core.close().catch(() => {})
      throw error
    }
    if (core.length >= this.#kept.length + TRIM_ENTRIES) await this.#trim(core, first.atMs)
  }

  /** Drops the oldest entries: those beyond JOURNAL_ENTRIES_MAX, and those older than JOURNAL_AGE_MS_MAX. */
  async #trim(core: Hypercore, nowMs: number): Promise<void> {
    const { length } = core
    let first = Math.max(this.#kept.first, length - JOURNAL_ENTRIES_MAX)
    const isOld = async (index: number): Promise<boolean> =>
      elapsedMs((await entryAt(core, index))?.atMs ?? 0, nowMs) > JOURNAL_AGE_MS_MAX
    // The newest JOURNAL_TAIL_MAX entries are kept whatever their age, because the clock may be wrong.
    while (first + TRIM_ENTRIES + JOURNAL_TAIL_MAX < length && (await isOld(first + TRIM_ENTRIES)))
      first += TRIM_ENTRIES
    if (first > this.#kept.first) await core.clear(this.#kept.first, first)
    this.#kept = { first, length }
  }

  async #openOwn(): Promise<Hypercore> {
    const { folder, seed, boot } = this.#boot
    await mkdir(folder, { recursive: true })
    const boots = await bootsIn(folder)
    if (!this.#isOpened && boots.includes(boot)) throw new Error(`boot ${boot} has a journal already`)
    const isNew = !this.#isOpened
    this.#isOpened = true
    if (isNew) await dropOld(folder, boots)
    const core = await openCore(pathOf(folder, boot), { keyPair: keyPairOf(seed, boot) })
    if (core.length === 0) await this.#link(core, boots.filter((each) => each < boot).at(-1))
    return core
  }

  /**
   * Appends the entry that links to the previous boot's journal. If that journal cannot be read, no link is written,
   * and a check of the journal reports the damage.
   */
  async #link(core: Hypercore, before: number | undefined): Promise<void> {
    if (before === undefined) return
    const link = await withCore(pathOf(this.#boot.folder, before), async (old) => ({
      boot: before,
      length: old.length,
      hash: (await hashOf(old)) ?? '',
    })).catch(() => undefined)
    const { atMs = 0 } = this.#waiting[0] ?? {}
    if (link !== undefined) await core.append([entryCodec.encode(linkEntry(atMs, link))])
  }

  /**
   * Returns the next page of entries for another peer's copy of this journal that has reached `after`. Only the newest
   * JOURNAL_COPY_BOOTS_MAX boots are copied.
   */
  async #page(after: JournalPosition | undefined): Promise<Uint8Array | undefined> {
    const { folder, seed } = this.#boot
    const open = this.#open()
    const boots = (await bootsIn(folder)).slice(-JOURNAL_COPY_BOOTS_MAX)
    for (const boot of boots.filter((each) => each >= (after?.boot ?? 0))) {
      const progress = boot === after?.boot ? after : { length: 0, next: 0 }
      const { publicKey } = keyPairOf(seed, boot)
      const owner = {
        boot,
        publicKey: new Uint8Array(publicKey),
        signature: new Uint8Array(signBootKey(seed, boot, publicKey)),
      }
      const make = (core: Hypercore): ReturnType<typeof makePage> => makePage(core, progress, owner)
      // A damaged journal is left out.
      const page =
        boot === open.boot && open.core !== undefined
          ? await make(open.core)
          : await withCore(pathOf(folder, boot), make).catch(() => undefined)
      if (page !== undefined) return pageCodec.encode(page)
    }
    return undefined
  }
}

const lostEntry = (dropped: number, { atMs, n }: JournalEntry): JournalEntry => ({
  atMs,
  kind: 'journal',
  subject: '',
  text: `${dropped} entries found no room and are lost`,
  // The entry that reports dropped entries takes the sequence number of the last dropped entry.
  ...(n !== undefined && { n: n - 1 }),
})

/** Deletes the journals of earlier boots that are beyond JOURNAL_BOOTS_KEPT, or whose last entry is too old. */
async function dropOld(folder: string, boots: readonly number[]): Promise<void> {
  for (const [at, boot] of boots.entries()) {
    // The newest boots are kept whatever their age, because the clock may be wrong.
    if (at >= boots.length - JOURNAL_COPY_BOOTS_MAX) return
    const isOver = at < boots.length - JOURNAL_BOOTS_KEPT + 1
    const isOld = async (core: Hypercore): Promise<boolean> => {
      const last = core.length === 0 ? undefined : await entryAt(core, core.length - 1)
      return last !== undefined && elapsedMs(last.atMs, Date.now()) > JOURNAL_AGE_MS_MAX
    }
    if (!isOver && !(await withCore(pathOf(folder, boot), isOld).catch(() => false))) return
    await rm(pathOf(folder, boot), { recursive: true })
  }
}
