/**
 * The replicated state of a group as far as this peer has applied the log: the envelope around the group's own state,
 * with its index. Rebuilt from snapshot and log whenever the peer starts; each entry is applied once, in order.
 *
 * When the group is at a feature level that this version does not know (protocols/features.ts), the state is *halted*:
 * nothing more is applied until the peer restarts. A snapshot that cannot be read at start leaves an empty state at
 * index 0; the log is kept.
 */
import type { Codec } from '../../../protocols/codec.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { SNAPSHOT_EVERY_ENTRIES } from '../../../protocols/limits.ts'
import {
  type Answered,
  applyEntry,
  type Envelope,
  envelopeCodec,
  type Machine,
  newEnvelope,
} from '../../../protocols/raft/envelope.ts'
import { decodeChange } from '../../../protocols/raft/configuration.ts'
import type { Configuration, Entry, RaftEvent, Snapshot } from '../../../protocols/raft/types.ts'

type Hooks<Command> = {
  /** Returns the Raft configuration that is in force at the applied index. */
  configuration(): Configuration
  feed(event: RaftEvent): void
  /**
   * Called after each applied entry. `applied` is undefined for Raft's own entries: a configuration change, or a
   * leader's first entry.
   */
  applied(entry: Entry, applied: Answered<Command> | undefined): void
  halted(level: number): void
}

export class AppliedState<State, Command> {
  readonly #machine: Machine<State, Command>
  readonly #snapshots: Codec<Envelope<State>>
  /** The group's state with its sessions, timing and feature level. Only this class may change it. */
  envelope: Envelope<State>
  /** The applied index. */
  index = 0
  #term = 0
  #snapshotIndex = 0
  readonly #known: number
  readonly #hooks: Hooks<Command>
  /** The group's feature level, if this version does not know that level and has stopped applying entries. */
  halted: number | undefined

  /** `known` is the newest feature level that this version knows. */
  constructor(machine: Machine<State, Command>, known: number, snapshot: Snapshot, hooks: Hooks<Command>) {
    this.#hooks = hooks
    this.#machine = machine
    this.#known = known
    this.#snapshots = envelopeCodec(machine, known)
    const envelope = this.#decoded(snapshot.data)
    if (typeof envelope === 'number') {
      this.halted = envelope
      this.envelope = newEnvelope(machine.empty())
    } else {
      this.envelope = envelope
      this.#moveTo(snapshot)
    }
  }

  /** Reports the applied index to the Raft core, and a halt if the snapshot has an unknown feature level. */
  start(): void {
    if (this.halted !== undefined) this.#halt(this.halted)
    // The Raft core answers by handing out all entries that are known to be committed.
    this.#hooks.feed({ kind: 'applied', index: this.index })
  }

  /**
   * Replaces the whole state.
   * @throws GodwitError when the snapshot cannot be read.
   */
  restore(snapshot: Snapshot): void {
    const envelope = this.#decoded(snapshot.data)
    if (typeof envelope === 'number') return this.#halt(envelope)
    this.halted = undefined
    this.envelope = envelope
    this.#moveTo(snapshot)
    this.#applyTiming()
  }

  apply(entries: readonly Entry[]): void {
    const { timing } = this.envelope
    for (const entry of entries) if (this.halted === undefined) this.#apply(entry)
    if (this.halted !== undefined) return
    if (this.envelope.timing !== timing) this.#applyTiming()
    this.#hooks.feed({ kind: 'applied', index: this.index })
    this.#compact()
  }

  /**
   * Encodes the state as a snapshot.
   * @throws GodwitError FRAME_TOO_LARGE
   */
  capture(): Snapshot {
    const { index } = this
    const configuration = this.#hooks.configuration()
    return { index, term: this.#term, configuration, data: this.#snapshots.encode(this.envelope) }
  }

  /**
   * Returns a snapshot, or undefined if the state is too large or is halted by an unknown feature level. The log then
   * stays uncompacted, which only slows down the next start.
   */
  captureIfItFits(): Snapshot | undefined {
    if (this.halted !== undefined) return undefined
    try {
      return this.capture()
    } catch (error) {
      if (!(error instanceof GodwitError)) throw error
      return undefined
    }
  }

  /**
   * Returns why entries from another peer must be refused, if they must. Only configuration changes are checked,
   * because the state machine itself refuses bad commands.
   */
  refusalOf(entries: readonly Entry[]): string | undefined {
    return refusalOf(() =>
      entries.forEach(({ kind, data }) => kind === 'configuration' && decodeChange(data)),
    )
  }

  /** Why a snapshot from another peer cannot be restored. */
  refusalOfSnapshot({ data }: Snapshot): string | undefined {
    return refusalOf(() => this.#decoded(data))
  }

  /** Whether a snapshot is of an unknown feature level; if so, halts with the present state. */
  haltsAt({ data }: Snapshot): boolean {
    const read = this.#decoded(data)
    if (typeof read === 'number') this.#halt(read)
    return typeof read === 'number'
  }

  #apply(entry: Entry): void {
    const { index, term, kind, data } = entry
    const isCommand = kind === 'normal' && data.length > 0
    const applied = isCommand ? applyEntry(this.envelope, this.#machine, index, data, this.#known) : undefined
    if (applied?.kind === 'unknown') return this.#halt(applied.level)
    this.index = index
    this.#term = term
    this.#hooks.applied(entry, applied)
  }

  #halt(level: number): void {
    this.halted = level
    this.#hooks.feed({ kind: 'halt' })
    this.#hooks.halted(level)
  }

  /** Passes the group's replicated timing to the Raft core. The defaults apply until a timing is committed. */
  #applyTiming(): void {
    const { timing } = this.envelope
    if (timing !== undefined) this.#hooks.feed({ kind: 'timing', ...timing })
  }

  #compact(): void {
    if (this.index - this.#snapshotIndex < SNAPSHOT_EVERY_ENTRIES) return
    this.#snapshotIndex = this.index
    const snapshot = this.captureIfItFits()
    if (snapshot !== undefined)
      this.#hooks.feed({ kind: 'compact', index: snapshot.index, data: snapshot.data })
  }

  #moveTo({ index, term }: Snapshot): void {
    this.index = this.#snapshotIndex = index
    this.#term = term
  }

  /**
   * Decodes a snapshot's data.
   * @returns The state, or the snapshot's feature level if this version does not know that level.
   */
  #decoded(data: Uint8Array): Envelope<State> | number {
    if (data.length === 0) return newEnvelope(this.#machine.empty())
    try {
      return this.#snapshots.decode(data)
    } catch (error) {
      if (error instanceof GodwitError && error.failure.code === 'FEATURE_UNKNOWN') return error.failure.level
      throw error
    }
  }
}

/** Runs a decoder, and returns its error message, or undefined if it succeeds. */
function refusalOf(decode: () => unknown): string | undefined {
  try {
    decode()
    return undefined
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
    return error.message
  }
}
