/**
 * A fake of the journal on virtual time. Nothing is synced, so a crash loses a random number of the entries from the
 * last second.
 */
import type { JournalHead } from '../protocols/journal/messages.ts'
import { JOURNAL_TAIL_MAX } from '../protocols/limits.ts'
import { ok, type Done } from '../protocols/outcome.ts'
import {
  type Journal,
  type JournalCheck,
  JOURNAL_TEXT_LENGTH_MAX,
  type JournalEntry,
  type JournalQuery,
} from '../storage/journal.ts'
import type { World } from './world.ts'

/** The age from which a journal entry is sure to survive a crash. */
const VOLATILE_MS = 1_000
const READ_MS = 1

type Kept = { readonly entry: JournalEntry; readonly sinceMs: number }

export class SimJournal implements Journal {
  readonly #world: World
  readonly #name: string
  #kept: Kept[]
  #dead = false

  constructor(world: World, name: string, found: readonly Kept[] = []) {
    this.#world = world
    this.#name = name
    this.#kept = [...found]
  }

  append(entry: JournalEntry): void {
    if (this.#dead) return
    const kept = { ...entry, text: entry.text.slice(0, JOURNAL_TEXT_LENGTH_MAX) }
    this.#kept.push({ entry: kept, sinceMs: this.#world.nowMs })
    if (this.#kept.length > JOURNAL_TAIL_MAX * 2) this.#kept = this.#kept.slice(-JOURNAL_TAIL_MAX)
  }

  tail(limit: number, done: Done<JournalEntry[]>, query: JournalQuery = {}): void {
    const { after, sinceMs = 0, wanted = () => true } = query
    this.#world.after(READ_MS, () => {
      if (this.#dead) return
      const all = this.#kept.map(({ entry }) => entry)
      const found = all
        .slice(after === undefined ? 0 : all.findLastIndex(after) + 1)
        .filter((entry) => entry.atMs >= sinceMs && wanted(entry))
      const most = Math.min(limit, JOURNAL_TAIL_MAX)
      done(ok(after !== undefined || limit === 0 ? found.slice(0, most) : found.slice(-most)))
    })
  }

  /** Returns no page, because simulated peers keep no copies of each other's journals. */
  page(_position: unknown, done: Done<Uint8Array | undefined>): void {
    this.#world.after(READ_MS, () => done(ok(undefined)))
  }

  head(done: Done<JournalHead | undefined>): void {
    this.#world.after(READ_MS, () => done(ok({ boot: 1, length: this.#kept.length })))
  }

  check(done: Done<JournalCheck[]>): void {
    this.#world.after(READ_MS, () => done(ok([{ boot: 1, entries: this.#kept.length }])))
  }

  crash(): void {
    if (this.#dead) return
    this.#dead = true
    const sure = this.#kept.filter(({ sinceMs }) => sinceMs < this.#world.nowMs - VOLATILE_MS).length
    const dice = this.#world.random(`journal ${this.#name} ${this.#world.nowMs}`)
    this.#kept.length = sure + dice.below(this.#kept.length - sure + 1)
  }

  /** Returns the journal as the peer finds it after a restart. Nothing is lost unless `crash` was called. */
  reopen(): SimJournal {
    this.#dead = true
    return new SimJournal(this.#world, this.#name, this.#kept)
  }
}
