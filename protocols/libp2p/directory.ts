/** The directory port over kad-dht's provider records, and the lookup of a peer's addresses. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { kadDHT, passthroughMapper, type KadDHT } from '@libp2p/kad-dht'
import { isPeerId, type PeerId as Libp2pPeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Directory } from '../directory.ts'
import type { PeerId } from '../ids.ts'
import { ok, type Done } from '../outcome.ts'
import type { Gate } from './gate.ts'
import { override } from './overrides.ts'

/**
 * How often this peer announces its keys to the DHT again: peers keep the provider records in memory, and lose them
 * when they restart.
 */
const REPROVIDE_MS = 10 * 60_000
/**
 * How often keys are provided again in a quiet mesh, which keeps few connections open, so that providing dials twenty
 * peers for each key. Any one of those peers, or the provider itself, is enough to find the key.
 */
const REPROVIDE_QUIET_MS = 7 * 86_400_000
/** A provider record is dropped when it was not renewed three times in a row. */
const VALID_MS = 3 * REPROVIDE_QUIET_MS
/**
 * This peer's keys are provided to the DHT again soon after another peer has connected, because that peer may be the
 * one that others ask for them.
 */
const PROVIDE_AFTER_CONNECT_MS = 2_000
const PROVIDE_MS_MAX = 20_000
/**
 * The most keys that are being announced at once, and the most keys in total. A peer with more images is found only for
 * the first KEYS_MAX.
 */
const PROVIDING_MAX = 4
const KEYS_MAX = 4_096
const SHA2_256 = [0x12, 32]

const makeKad = kadDHT({
  protocol: '/godwit/kad/1',
  clientMode: false,
  // Sites are LANs, so private addresses must be published as well.
  peerInfoMapper: passthroughMapper,
  // Without peers the answer is empty at once, instead of after a timeout.
  allowQueryWithZeroPeers: true,
  initialQuerySelfInterval: 1_000,
  querySelfInterval: REPROVIDE_QUIET_MS,
  // Disjoint paths guard against lying peers, and admitted peers do not lie. A single path ends sooner, and dials fewer
  // unconnected peers.
  disjointPaths: 1,
  // One lookup has this many queries in flight, so that no query has to wait until a distant peer has answered.
  alpha: 40,
  // This peer's provider records are renewed below (REPROVIDE_MS), so `reprovide` only drops the expired records of
  // other peers.
  reprovide: { validity: VALID_MS, interval: REPROVIDE_MS, threshold: 0 },
})

/** Creates the DHT service. With a `gate`, the peers of other sites that are metered get no queries and hold no records. */
export function kademlia(components: Parameters<typeof makeKad>[0], gate?: Gate): KadDHT {
  const isSpared = (peer: PeerId): boolean =>
    gate !== undefined && gate.neighbours.metered.has(peer) && !gate.neighbours.near.has(peer)
  const connectionManager = override(components.connectionManager, {
    openStream: (to, ...rest) =>
      isPeerId(to) && isSpared(to.toString())
        ? Promise.reject(new Error('metered'))
        : components.connectionManager.openStream(to, ...rest),
  })
  const kad = makeKad(override(components, { connectionManager }))
  withoutRefresh(kad)
  withKnownProviders(kad, components)
  return kad
}

/**
 * Disables the refresh of the routing table. kad-dht looks up random keys every five minutes to fill its table. That
 * dials unconnected peers, and the connections stay: in a large mesh they would grow to the limit of connections. The
 * table is full without it, from the kept peers (kept-peers.ts) and the lookup of its own id. The bundle lacks the keys
 * for the refresh (node/packaging/bundler.ts).
 */
function withoutRefresh(kad: KadDHT): void {
  const { routingTableRefresh } = kad as unknown as { routingTableRefresh: { refreshTable?: () => void } }
  assert(routingTableRefresh.refreshTable !== undefined)
  routingTableRefresh.refreshTable = () => {}
}

/**
 * Leaves out providers without known addresses, such as removed peers and peers that have been off for hours: with one
 * of them in its records, kad-dht fails the whole request, and hides all other providers of that key.
 */
function withKnownProviders(kad: KadDHT, components: Parameters<typeof makeKad>[0]): void {
  const providers = providersOf(kad)
  const getAll = providers.getProviders.bind(providers)
  providers.getProviders = async (...args) => {
    const all = await getAll(...args)
    const isKnown = await Promise.all(all.map((peer) => components.peerStore.has(peer)))
    return all.filter((_, index) => isKnown[index])
  }
}

/** kad-dht's store of the provider records that other peers sent. */
type Providers = { getProviders(key: Key, ...rest: unknown[]): Promise<Libp2pPeerId[]> }
export const providersOf = (kad: KadDHT): Providers => (kad as unknown as { providers: Providers }).providers

type Key = Parameters<KadDHT['provide']>[0]

/** Converts a key into a stand-in for a CID. kad-dht reads only the multihash of a CID. */
export const keyOf = (key: string): Key =>
  ({
    multihash: { bytes: Buffer.concat([Buffer.from(SHA2_256), hash('sha256', key, 'buffer')]) },
  }) as unknown as Key

export class KadDirectory implements Directory {
  readonly #kad: KadDHT
  readonly #self: PeerId
  readonly #gate: Gate
  readonly #provided = new Set<string>()
  /** The keys for which this peer has yet to publish provider records in the DHT, the oldest first. */
  readonly #due = new Set<string>()
  #providing = 0
  #providedMs = performance.now()
  readonly #timer: NodeJS.Timeout
  #soon: NodeJS.Timeout | undefined
  readonly #closing = new AbortController()

  constructor(kad: KadDHT, self: PeerId, gate: Gate) {
    this.#kad = kad
    this.#self = self
    this.#gate = gate
    this.#timer = setInterval(() => this.#provideAll(), REPROVIDE_MS)
    this.#timer.unref()
  }

  close(): void {
    clearInterval(this.#timer)
    clearTimeout(this.#soon)
    this.#due.clear()
    this.#closing.abort()
  }

  /** Called when a peer connected. */
  peerConnected(): void {
    if (this.#closing.signal.aborted || this.#soon !== undefined) return
    this.#soon = setTimeout(() => {
      this.#soon = undefined
      this.#provideAll()
    }, PROVIDE_AFTER_CONNECT_MS)
    this.#soon.unref()
  }

  provide(key: string): void {
    // A known key needs no announcement here, because it is provided again by the timer and when peers connect.
    if (this.#provided.has(key) || this.#provided.size >= KEYS_MAX) return
    this.#provided.add(key)
    this.#due.add(key)
    this.#next()
  }

  withdraw(key: string): void {
    this.#provided.delete(key)
    this.#due.delete(key)
    this.#kad.cancelReprovide(keyOf(key)).catch(() => {})
  }

  find(key: string, limit: number, timeoutMs: number, done: Done<PeerId[]>): void {
    void this.#find(key, limit, timeoutMs).then((found) => done(ok(found)))
  }

  async #find(key: string, limit: number, timeoutMs: number): Promise<PeerId[]> {
    const found = new Set<PeerId>()
    const signal = AbortSignal.any([AbortSignal.timeout(timeoutMs), this.#closing.signal])
    try {
      for await (const event of this.#kad.findProviders(keyOf(key), { signal })) {
        if (event.name !== 'PROVIDER') continue
        for (const { id } of event.providers) {
          const peer = id.toString()
          if (peer !== this.#self && this.#gate.admits(peer)) found.add(peer)
          if (found.size >= limit) return [...found]
        }
      }
    } catch {
      // The peers that were found in time are the answer.
    }
    return [...found]
  }

  /**
   * Asks other peers for the addresses of a peer that may have moved. All answers in time count, as the first may have
   * an old address only.
   */
  async addressesOf(peer: PeerId, timeoutMs: number): Promise<string[]> {
    const found = new Set<string>()
    const signal = AbortSignal.any([AbortSignal.timeout(timeoutMs), this.#closing.signal])
    try {
      for await (const event of this.#kad.findPeer(peerIdFromString(peer), { signal, useCache: false }))
        if (event.name === 'FINAL_PEER') for (const each of event.peer.multiaddrs) found.add(each.toString())
    } catch {
      // No peer knows the wanted peer, or the timeout has passed: the addresses found so far are the answer.
    }
    return [...found]
  }

  #provideAll(): void {
    const isQuiet = this.#gate.neighbours.standing !== undefined
    if (isQuiet && performance.now() - this.#providedMs < REPROVIDE_QUIET_MS) return
    this.#providedMs = performance.now()
    for (const key of this.#provided) this.#due.add(key)
    this.#next()
  }

  #next(): void {
    if (this.#gate.neighbours.metered.has(this.#self)) return this.#due.clear()
    for (const key of this.#due) {
      if (this.#providing >= PROVIDING_MAX) return
      this.#due.delete(key)
      this.#providing++
      void this.#provide(key).finally(() => {
        this.#providing--
        this.#next()
      })
    }
  }

  async #provide(key: string): Promise<void> {
    const signal = AbortSignal.any([AbortSignal.timeout(PROVIDE_MS_MAX), this.#closing.signal])
    try {
      const events = this.#kad.provide(keyOf(key), { signal })
      for await (const _ of events) if (signal.aborted) break
    } catch {
      // A failure to provide the key in the DHT is ignored, because a timer provides it again.
    }
  }
}
