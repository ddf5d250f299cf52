/**
 * Circuit relays: a peer that others cannot dial reserves a slot at one or two peers that they can, and is dialled
 * through them. Every peer is a relay, for admitted peers only: the gate checks each slot and each circuit, and both
 * ends prove their ids to each other through the circuit. A relay sees ciphertext only.
 */
import assert from 'node:assert/strict'
import {
  circuitRelayServer,
  circuitRelayTransport,
  type CircuitRelayTransportComponents,
} from '@libp2p/circuit-relay-v2'
import type { Connection, PeerId as Libp2pPeerId, PeerStore, Transport } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { PeerId } from '../ids.ts'
import { CIRCUIT_BYTES_MAX, CIRCUIT_MS_MAX, CIRCUITS_MAX, DIAL_MS_MAX, RELAY_SLOTS_MAX } from '../limits.ts'
import { override } from './overrides.ts'

/** How long a relay keeps a slot that is not renewed. */
const SLOT_MS = 3_600_000
/**
 * This peer's reservation at a relay is renewed after this long, by this peer's clock. libp2p goes by the expiry that
 * the relay reports, and renews too late when the relay's clock is ahead. It is well before SLOT_MS, so that a renewal
 * may fail.
 */
const RENEW_MS = 25 * 60_000
assert(RENEW_MS < SLOT_MS / 2)
/** An expiry in the far future, in seconds since 1970, so that libp2p does not renew the relay reservation by itself. */
const NEVER = BigInt(Number.MAX_SAFE_INTEGER)
/** A reservation at a relay that was refused or lost is requested again after this delay. */
const RETRY_MS = 5_000

export const relayServer = circuitRelayServer({
  hopTimeout: DIAL_MS_MAX,
  maxInboundHopStreams: CIRCUITS_MAX,
  maxOutboundStopStreams: CIRCUITS_MAX,
  reservations: {
    maxReservations: RELAY_SLOTS_MAX,
    reservationTtl: SLOT_MS,
    defaultDurationLimit: CIRCUIT_MS_MAX,
    defaultDataLimit: BigInt(CIRCUIT_BYTES_MAX),
  },
})

/**
 * libp2p's reservation store. It requests a slot if there is none or the slot is about to expire, and drops a slot with
 * its connection.
 */
type Slots = {
  addRelay(peer: Libp2pPeerId, type: 'configured'): Promise<unknown>
  hasReservation(peer: Libp2pPeerId): boolean
  getReservation(peer: Libp2pPeerId): { expire: bigint } | undefined
}

export type RelayTransport = {
  readonly transport: (components: CircuitRelayTransportComponents) => Transport
  /** Returns libp2p's store of circuit relay reservations, or undefined before libp2p is created. */
  readonly slots: () => Slots | undefined
}

export function relayTransport(): RelayTransport {
  let slots: Slots | undefined
  const make = circuitRelayTransport({
    maxInboundStopStreams: CIRCUITS_MAX,
    reservationCompletionTimeout: DIAL_MS_MAX,
    // By default libp2p takes a slot at any relay that it finds; here reachability.ts chooses them.
    discoveryFilter: { has: () => true, add: () => {}, remove: () => {} },
  })
  return {
    transport: (components) => {
      const transport = make(override(components, { peerStore: withTagTtl(components.peerStore) }))
      slots = (transport as unknown as { reservationStore: Slots }).reservationStore
      return transport
    },
    slots: () => slots,
  }
}

/**
 * Gives peer tags a fixed TTL. libp2p tags a relay until the slot's reported expiry, and throws if that has passed
 * because the relay's clock is behind.
 */
const withTagTtl = (peerStore: PeerStore): PeerStore =>
  override(peerStore, {
    merge: (peer, { tags = {}, ...data }, options) => {
      const entries = tags instanceof Map ? [...tags] : Object.entries(tags)
      const tagged = entries.map(([name, tag]) => [name, tag && { ...tag, ttl: SLOT_MS }] as const)
      return peerStore.merge(peer, { ...data, tags: Object.fromEntries(tagged) }, options)
    },
  })

export class Relays {
  readonly #slots: () => Slots | undefined
  readonly #connectionsTo: (peer: PeerId) => readonly Connection[]
  readonly #log: (line: string) => void
  readonly #nowMs: () => number
  #wanted: readonly PeerId[] = []
  /** When each relay was last asked for a slot, or to renew it. */
  readonly #askedMs = new Map<PeerId, number>()

  constructor(options: {
    slots: () => Slots | undefined
    connectionsTo: (peer: PeerId) => readonly Connection[]
    log: (line: string) => void
    nowMs?: () => number
  }) {
    this.#slots = options.slots
    this.#nowMs = options.nowMs ?? (() => performance.now())
    this.#connectionsTo = options.connectionsTo
    this.#log = options.log
  }

  /** Takes and renews slots at these relays; called regularly. Other slots expire. */
  want(relays: readonly PeerId[]): void {
    this.#wanted = relays
    for (const peer of this.#askedMs.keys()) if (!relays.includes(peer)) this.#askedMs.delete(peer)
    const nowMs = this.#nowMs()
    for (const peer of relays) {
      const afterMs = this.#has(peer) ? RENEW_MS : RETRY_MS
      if (nowMs < (this.#askedMs.get(peer) ?? -Infinity) + afterMs) continue
      this.#askedMs.set(peer, nowMs)
      void this.#ask(peer)
    }
  }

  async #ask(peer: PeerId): Promise<void> {
    const slots = this.#slots()
    if (slots === undefined) return
    const id = peerIdFromString(peer)
    const held = slots.getReservation(id)
    if (held !== undefined) held.expire = 0n
    try {
      await slots.addRelay(id, 'configured')
      const slot = slots.getReservation(id)
      if (slot !== undefined) slot.expire = NEVER
      if (held === undefined) this.#log(`${peer}: relays for this peer`)
    } catch (error) {
      this.#log(`${peer}: does not relay, ${String(error)}`)
    }
  }

  held(): PeerId[] {
    return this.#wanted.filter((peer) => this.#has(peer))
  }

  /** Returns this peer's addresses through its relays, made from the addresses at which it dialled them. */
  addresses(self: PeerId): string[] {
    return this.held().flatMap((peer) => {
      const connection = this.#connectionsTo(peer).find(
        ({ direct, direction }) => direct && direction === 'outbound',
      )
      if (connection === undefined) return []
      const address = connection.remoteAddr.toString().replace(/\/p2p\/.*$/, '')
      return [`${address}/p2p/${peer}/p2p-circuit/p2p/${self}`]
    })
  }

  #has(peer: PeerId): boolean {
    return this.#slots()?.hasReservation(peerIdFromString(peer)) === true
  }
}

export const isRelayed = (address: string): boolean => address.includes('/p2p-circuit')
