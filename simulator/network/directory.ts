/**
 * A fake of the DHT's provider records on virtual time. A lookup finds the providers that messages can reach from the
 * caller. As in a DHT, a record takes a while to spread, and outlives a provider that crashed.
 */
import type { Directory } from '../../protocols/directory.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, ok } from '../../protocols/outcome.ts'
import { Lookups } from './lookups.ts'
import type { SimNetwork } from './network.ts'
import type { SimTransport } from './transport.ts'

/** How long the DHT's provider records still name a dead provider. */
const STALE_MS = 60_000

export class SimDirectory implements Directory {
  readonly #network: SimNetwork
  readonly #transport: SimTransport

  constructor(network: SimNetwork, transport: SimTransport) {
    this.#network = network
    this.#transport = transport
  }

  provide(key: string): void {
    this.#network.records.put(key, this.#transport.self)
  }

  withdraw(key: string): void {
    this.#network.records.remove(key, this.#transport.self)
  }

  find(key: string, limit: number, timeoutMs: number, done: Done<PeerId[]>): void {
    const { random, records } = this.#network
    const { self } = this.#transport
    const life = this.#network.peer(self)?.life
    const isEnough = records.find(key, self).length >= limit
    const lookupMs = isEnough ? records.lookups.firstRecordMs(self, key) : records.lookups.wholeMs(self, key)
    const found = (): void => {
      // A lookup that times out still returns providers, because a real lookup asks the nearest peers first and has
      // usually found a provider by then.
      const peers = records.find(key, self)
      done(ok(random.shuffle(peers).slice(0, limit)))
    }
    life?.clock.after(Math.min(lookupMs, timeoutMs), found)
  }
}

/** All DHT provider records of a simulated network, by key and provider, with their times. */
export class Records {
  readonly lookups: Lookups
  readonly #network: SimNetwork
  readonly #keys = new Map<string, Map<PeerId, { readonly fromMs: number; goneMs: number | undefined }>>()

  constructor(network: SimNetwork) {
    this.#network = network
    this.lookups = new Lookups(network)
  }

  put(key: string, peer: PeerId): void {
    let providers = this.#keys.get(key)
    if (providers === undefined) this.#keys.set(key, (providers = new Map()))
    const known = providers.get(peer)
    // A new provider record becomes visible in the DHT only after the provider has looked up the peers that are to hold
    // it.
    const fromMs = known?.fromMs ?? this.#network.world.nowMs + this.lookups.wholeMs(peer, key)
    providers.set(peer, { fromMs, goneMs: undefined })
  }

  remove(key: string, peer: PeerId): void {
    this.#keys.get(key)?.delete(peer)
  }

  /** The providers that `asker` can reach, in order of their ids, without `asker`. */
  find(key: string, asker: PeerId): PeerId[] {
    const { nowMs } = this.#network.world
    const reachable = this.#network.component(asker)
    const providers = this.#keys.get(key)
    const found: PeerId[] = []
    for (const [peer, record] of providers ?? []) {
      if (peer === asker || record.fromMs > nowMs) continue
      if (reachable.has(peer)) {
        record.goneMs = undefined
        found.push(peer)
        continue
      }
      record.goneMs ??= nowMs
      if (nowMs - record.goneMs > STALE_MS) providers?.delete(peer)
      else if (this.#network.peer(peer) === undefined && reachable.size > 1) found.push(peer)
    }
    return found.sort()
  }
}
