/** Drives the super-seeding of one image. Each session is a receiver, and the seeder ends with its last session. */
import type { Clock, Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { PICK_MS } from '../../protocols/limits.ts'
import { decodeSection, type Section } from '../../protocols/swarm/have-map.ts'
import { encode } from '../../protocols/swarm/messages.ts'
import { chunkCount, type Manifest, readableChunkAt } from '../../storage/images/manifest.ts'
import { startSuperSeeding, type SuperSeeding } from './receivers.ts'
import type { Session } from './session.ts'
import { type Effect, type Event, step } from './super-seeding.ts'

type SeederPorts = {
  readonly clock: Clock
  readonly dice: Dice
  readonly siteOf?: ((peer: PeerId) => string | undefined) | undefined
}

export class Seeder {
  readonly #ports: SeederPorts
  readonly #seeding: SuperSeeding
  readonly #sessions = new Map<number, Session>()
  readonly #keys = new Map<Session, number>()
  #nextKey = 0
  #isTicking = false

  constructor(manifest: Manifest, ports: SeederPorts) {
    const chunks = chunkCount(manifest)
    const indexes: number[] = []
    for (let index = 0; index < chunks; index++)
      if (readableChunkAt(manifest, index) !== undefined) indexes.push(index)
    this.#ports = ports
    this.#seeding = startSuperSeeding(
      { chunks, chunkBytes: manifest.chunkBytes },
      indexes,
      ports.dice,
      ports.clock.nowMs(),
    )
  }

  get isIdle(): boolean {
    return this.#sessions.size === 0
  }

  join(session: Session): void {
    const key = this.#nextKey++
    this.#sessions.set(key, session)
    this.#keys.set(session, key)
    const { chunks } = this.#seeding
    const nothing = { from: 0, count: chunks, form: 'runs', data: new Uint8Array(0) } as const
    session.outbox.send(encode({ kind: 'have', total: chunks, ...nothing, gains: true }))
    const { peer } = session.channel
    this.#step({ kind: 'receiver', key, peer, site: this.#ports.siteOf?.(peer) })
    if (!this.#isTicking) this.#scheduleTick()
  }

  /**
   * Handles a map of the chunks that a session does not need or, with `elsewhere`, that its other sources hold. Returns
   * false if the map does not fit the image.
   */
  receiveMap(session: Session, total: number, section: Section, elsewhere: boolean): boolean {
    const { from, count } = section
    if (total !== this.#seeding.chunks || from + count > total) return false
    const bits = decodeSection(section)
    this.#apply(session, (key) =>
      elsewhere
        ? { kind: 'elsewhere', key, from, count, bits }
        : { kind: 'needs-not', key, from, count, bits, last: from + count === total },
    )
    return true
  }

  gained(session: Session, indexes: readonly number[]): void {
    this.#apply(session, (key) => ({ kind: 'gained', key, indexes }))
  }

  byBlocks(session: Session): void {
    this.#apply(session, (key) => ({ kind: 'by-blocks', key }))
  }

  wanted(session: Session, indexes: readonly number[]): void {
    this.#apply(session, (key) => ({ kind: 'wanted', key, indexes }))
  }

  /** Records that this peer could not read a requested chunk. */
  chunkLost(session: Session, index: number): void {
    if (this.#keys.has(session)) this.#step({ kind: 'lost', index })
  }

  leave(session: Session): void {
    const key = this.#keys.get(session)
    if (key === undefined) return
    this.#keys.delete(session)
    this.#sessions.delete(key)
    this.#step({ kind: 'gone', key })
  }

  #apply(session: Session, event: (key: number) => Event): void {
    const key = this.#keys.get(session)
    if (key !== undefined) this.#step(event(key))
  }

  #scheduleTick(): void {
    this.#isTicking = true
    this.#ports.clock.after(PICK_MS, () => {
      this.#isTicking = false
      if (this.isIdle) return
      this.#step({ kind: 'tick' })
      this.#scheduleTick()
    })
  }

  #step(event: Event): void {
    for (const effect of step(this.#seeding, event, this.#ports.clock.nowMs())) this.#perform(effect)
  }

  #perform(effect: Effect): void {
    const session = this.#sessions.get(effect.key)
    if (session === undefined) return
    session.outbox.send(encode({ kind: 'have-more', indexes: effect.indexes }))
  }
}
