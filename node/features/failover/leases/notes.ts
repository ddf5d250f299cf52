/**
 * Stores the local records ("notes") that a VM's host or lessor keeps about their lease, one for each VM. A record
 * takes effect once it is synced. Each VM allows one write at a time.
 */
import type { Codec } from '../../../../protocols/codec.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { type Done, failed } from '../../../../protocols/outcome.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Op, Store } from '../../../../storage/store.ts'

type Space = 'pair' | 'standby' | 'holder'

export type NoteStore = Pick<Store, 'recovered' | 'write'>

export class Notes<Note extends { readonly vm: VmId }> {
  readonly #store: NoteStore
  readonly #space: Space
  readonly #codec: Codec<Note>
  readonly #notes = new Map<VmId, Note>()
  readonly #writing = new Set<VmId>()

  constructor(store: NoteStore, space: Space, codec: Codec<Note>) {
    this.#store = store
    this.#space = space
    this.#codec = codec
    for (const [, value] of store.recovered(key(space))) {
      const note = codec.decode(value)
      this.#notes.set(note.vm, note)
    }
  }

  of(vm: VmId): Note | undefined {
    return this.#notes.get(vm)
  }

  all(): Note[] {
    return [...this.#notes.values()]
  }

  isWriting(vm: VmId): boolean {
    return this.#writing.has(vm)
  }

  /** Writes and syncs a VM's record, or deletes the record if `note` is undefined. */
  write(vm: VmId, note: Note | undefined, done: Done<void>): void {
    if (this.#writing.has(vm)) return done(failed({ code: 'BUSY', vm, by: 'a change of its copy' }))
    const at = key(this.#space, vm)
    const op: Op = note ? { kind: 'put', key: at, value: this.#codec.encode(note) } : { kind: 'del', key: at }
    this.#writing.add(vm)
    this.#store.write([op], true, (outcome) => {
      this.#writing.delete(vm)
      if (outcome.ok && note !== undefined) this.#notes.set(vm, note)
      else if (outcome.ok) this.#notes.delete(vm)
      done(outcome)
    })
  }
}
