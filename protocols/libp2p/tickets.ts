/**
 * Keys for bulk sockets that were issued and not used yet. Each is valid for one handshake, for one socket of one
 * channel, by the peer that requested it, within BULK_TICKET_MS.
 */
import { randomBytes } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { IDENTITY_BYTES, KEY_BYTES } from '../bulk/messages.ts'
import type { PeerId } from '../ids.ts'
import { BULK_TICKET_MS, BULK_TICKETS_MAX } from '../limits.ts'

export type Ticket = {
  readonly peer: PeerId
  /** Receives the socket that was opened with this ticket. */
  readonly opened: (socket: TLSSocket, ticket: Ticket) => void
  readonly identity: string
  readonly key: Uint8Array
  readonly untilMs: number
}

export class Tickets {
  readonly #nowMs: () => number
  /** The unused tickets (single-use keys for bulk sockets) by identity, in the order in which they expire. */
  readonly #issued = new Map<string, Ticket>()

  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs
  }

  /**
   * Issues a ticket (a key for one handshake of a bulk socket), or returns undefined if the peer has too many unused
   * tickets.
   */
  issue(peer: PeerId, opened: Ticket['opened']): Ticket | undefined {
    const nowMs = this.#nowMs()
    let own = 0
    for (const ticket of this.#issued.values()) {
      if (ticket.untilMs <= nowMs) this.#issued.delete(ticket.identity)
      else if (ticket.peer === peer) own++
    }
    if (own >= BULK_TICKETS_MAX) return undefined
    const identity = randomBytes(IDENTITY_BYTES).toString('hex')
    const key = new Uint8Array(randomBytes(KEY_BYTES))
    const ticket = { peer, opened, identity, key, untilMs: nowMs + BULK_TICKET_MS }
    this.#issued.set(identity, ticket)
    return ticket
  }

  /** Removes a ticket (the one-time key for a bulk socket), and returns it unless it has expired. */
  take(identity: string): Ticket | undefined {
    const ticket = this.#issued.get(identity)
    this.#issued.delete(identity)
    return ticket !== undefined && ticket.untilMs > this.#nowMs() ? ticket : undefined
  }

  /** Invalidates the tickets of a peer that is no longer admitted. */
  forget(peer: PeerId): void {
    for (const ticket of this.#issued.values()) if (ticket.peer === peer) this.#issued.delete(ticket.identity)
  }
}
