/**
 * The half of a lease that runs on the peer which may take the VM over (lease-rules.ts). It confirms renewals, measures
 * the time since the last one, and bars further ones. It needs no Raft leader, so renewals go on during an election.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import type { Arming } from '../../../../protocols/pairs.ts'
import { standbyNote, type StandbyNote } from '../../../../storage/pair-records.ts'
import { isBarred, mayRenew } from './lease-rules.ts'
import { Notes, type NoteStore } from './notes.ts'

type Ports = {
  readonly clock: Clock
  readonly store: NoteStore
  /** The incarnation of the data folder, which changes with `peer replace`. */
  readonly incarnation: number
}

export class Lessor {
  readonly notes: Notes<StandbyNote>
  readonly #ports: Ports
  readonly #renewedMs = new Map<VmId, number>()
  /** The bars by VM. An entry takes effect at once, before it is on disk. */
  readonly #bars = new Map<VmId, Arming>()
  readonly #startedMs: number

  constructor(ports: Ports, space: 'standby' | 'holder') {
    this.#ports = ports
    this.notes = new Notes(ports.store, space, standbyNote)
    this.#startedMs = ports.clock.nowMs()
  }

  /** Returns the VM's record, unless it dates from before the data folder was replaced and may lack a bar. */
  noteOf(vm: VmId): StandbyNote | undefined {
    const note = this.notes.of(vm)
    return note?.incarnation === this.#ports.incarnation ? note : undefined
  }

  /** Confirms the renewal of a lease if it may, and returns whether it has. */
  confirm(vm: VmId, arming: Arming): boolean {
    if (!mayRenew(this.noteOf(vm), arming) || isBarred(this.#bars.get(vm), arming)) return false
    this.#renewedMs.set(vm, this.#ports.clock.nowMs())
    return true
  }

  /**
   * Returns the time since the last confirmed renewal. After a restart it counts from the start of this peer, whose
   * earlier process may have confirmed a renewal a moment before.
   */
  silentMs(vm: VmId): number {
    return this.#ports.clock.nowMs() - (this.#renewedMs.get(vm) ?? this.#startedMs)
  }

  /** Refuses renewals at once, and calls `done` when the record with its bar is synced. */
  bar(note: StandbyNote & { readonly bar: Arming }, done: Done<void>): void {
    this.#bars.set(note.vm, note.bar)
    this.notes.write(note.vm, note, done)
  }

  /** Lifts the bar in memory. Call it before a record without that bar is written. */
  unbar(vm: VmId): void {
    this.#bars.delete(vm)
  }

  forget(vm: VmId): void {
    this.notes.write(vm, undefined, (outcome) => {
      if (outcome.ok) for (const each of [this.#renewedMs, this.#bars]) each.delete(vm)
    })
  }
}
