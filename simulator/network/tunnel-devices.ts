/**
 * Simulates a host's WireGuard devices. The devices outlive the peer, and disappear when the host loses power. Guests'
 * packets are counted, but not carried.
 */
import { hash } from 'node:crypto'
import type {
  GuestBytes,
  Probe,
  TunnelDevices,
  TunnelPlan,
  TunnelWatcher,
} from '../../node/drivers/network/tunnel-devices.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { TunnelPath } from '../../protocols/tunnel/messages.ts'
import type { SimNetwork, SimPeer } from './network.ts'

/** The simulated time to run an external program. */
const RUN_MS = 5
const PORT = 4714
/** The sizes on the wire of a probe with its echo, and of the headers around a guest's packet. */
const BYTES = { probe: 216, headers: 110 }

type Run = { readonly peer: SimPeer; watcher?: TunnelWatcher }

export class SimTunnelDevices {
  /** How the router of the host's site treats UDP. */
  nat: 'open' | 'ports-kept' | 'ports-random' | 'udp-blocked' = 'open'
  /** The host's address as other sites see it. */
  address = '198.18.0.1'
  hasPrograms = true
  hasRouters: () => boolean
  plans: readonly TunnelPlan[] = []
  /** The host's WireGuard key, which is set only while the host has devices. */
  key: string | undefined
  readonly #id: PeerId
  readonly #network: SimNetwork
  #run: Run | undefined
  /**
   * For each peer, the keys, NAT types, addresses and sessions of the last direct handshake. The handshake stays valid
   * while these are unchanged.
   */
  readonly #handshakes = new Map<PeerId, string>()
  readonly #guests = new Map<PeerId, GuestBytes>()
  readonly #wires = new Map<PeerId, number>()

  constructor(network: SimNetwork, id: PeerId, hasRouters: () => boolean) {
    this.hasRouters = hasRouters
    this.#id = id
    this.#network = network
    network.tunnels.set(id, this)
  }

  port(peer: SimPeer): TunnelDevices {
    const run: Run = (this.#run = { peer })
    const later = <T>(done: Done<T>, work: () => Outcome<T>): void =>
      void peer.life.clock.after(RUN_MS, () => done(work()))
    return {
      watch: (watcher, adopt) => {
        run.watcher = watcher
        if (this.key !== undefined) peer.life.clock.after(0, () => adopt(structuredClone([...this.plans])))
      },
      hasRouters: () => this.hasRouters(),
      apply: (plans, done) =>
        later(done, () => {
          const isUsed = plans().length > 0 || this.hasRouters()
          if (isUsed && !this.hasPrograms)
            return failed({ code: 'TOOL_MISSING', tool: 'wg', package: 'wireguard-tools' })
          this.plans = plans()
          this.key = isUsed
            ? (this.key ?? hash('sha256', `${this.#id} ${this.#network.world.nowMs}`, 'base64'))
            : undefined
          return ok(this.key === undefined ? undefined : { key: this.key, port: PORT })
        }),
      probe: (to, probe) => this.#probe(to, probe),
      // Nothing needs to be delivered, because `#passes` decides which packets get through a tunnel that runs over the
      // peers' own connection (the `mesh` path).
      deliver: () => {},
      guestBytes: (done) => later(done, () => ok(new Map(this.#guests))),
      wires: (done) =>
        later(done, () => {
          const wires = this.plans.map(({ peer: id }) => {
            const seen = `${this.#network.tunnels.get(id)?.address}:${PORT}`
            return [id, { seen, bytes: this.#wires.get(id) ?? 0 }] as const
          })
          this.#wires.clear()
          return ok(new Map(wires))
        }),
    }
  }

  /** Sends a guest's packet to another host, and returns whether it arrives at once. */
  send(to: PeerId, bytes = 100): boolean {
    const other = this.#network.tunnels.get(to)
    const plan = this.#planOf(to)
    if (other === undefined || plan?.path === undefined || !plan.carries) {
      this.#tell(0, (watcher) => watcher.wanted(to))
      return false
    }
    this.#count(to, 'sentBytes', bytes)
    if (!this.#passes(other, plan.path, bytes + BYTES.headers) || other.#planOf(this.#id)?.carries !== true)
      return false
    other.#count(this.#id, 'receivedBytes', bytes)
    return true
  }

  /** Notifies the watcher that the host's last router is gone. */
  left(): void {
    this.#tell(0, (watcher) => watcher.left())
  }

  powerCut(): void {
    this.plans = []
    this.key = undefined
    this.#guests.clear()
  }

  #probe(to: PeerId, probe: Probe): void {
    const other = this.#network.tunnels.get(to)
    if (!other || !other.#run || !this.#run || !this.#passes(other, probe.path, BYTES.probe)) return
    const latencyMs = this.#network.links.latencyMs(this.#run.peer.port, other.#run.peer.port)
    other.#tell(latencyMs, (watcher) => watcher.probed(this.#id, probe.path))
    this.#tell(2 * latencyMs, (watcher) => watcher.echoed(to, probe))
  }

  #passes(other: SimTunnelDevices, path: TunnelPath, bytes: number): boolean {
    const own = this.#planOf(other.#id)
    const theirs = other.#planOf(this.#id)
    const here = this.#run?.peer
    const there = other.#run?.peer
    if (!own || !theirs || !here || !there || own.key !== other.key || theirs.key !== this.key) return false
    if (path === 'relayed') {
      const relay = own.relay === theirs.relay ? this.#network.tunnels.get(own.relay ?? '') : undefined
      return (
        relay !== undefined && this.#passes(relay, 'direct', bytes) && other.#passes(relay, 'direct', bytes)
      )
    }
    if (!this.#network.reaches(here.port, there.port)) return false
    if (path === 'mesh') return here.life.alive && there.life.alive
    const isLan = here.site === there.site
    if (!isLan && [this.nat, other.nat].includes('udp-blocked')) return false
    const isPunched = this.#aimsAt(other) && other.#aimsAt(this)
    const terms = [this.#termsOf(own), other.#termsOf(theirs)].toSorted().join()
    if (!isLan && other.nat !== 'open' && !isPunched && this.#handshakes.get(other.#id) !== terms)
      return false
    for (const [end, id] of [
      [this, other.#id],
      [other, this.#id],
    ] as const) {
      end.#handshakes.set(id, terms)
      end.#wires.set(id, (end.#wires.get(id) ?? 0) + bytes)
    }
    return true
  }

  #aimsAt(other: SimTunnelDevices): boolean {
    return this.nat === 'ports-kept' && this.#planOf(other.#id)?.endpoint === `${other.address}:${PORT}`
  }

  #termsOf({ sessions }: TunnelPlan): string {
    return `${this.key} ${this.nat} ${this.address} ${sessions.direct}`
  }

  #planOf(peer: PeerId): TunnelPlan | undefined {
    return this.plans.find((plan) => plan.peer === peer)
  }

  #count(peer: PeerId, way: keyof GuestBytes, bytes: number): void {
    const before = this.#guests.get(peer) ?? { sentBytes: 0, receivedBytes: 0 }
    this.#guests.set(peer, { ...before, [way]: before[way] + bytes })
  }

  #tell(afterMs: number, tell: (watcher: TunnelWatcher) => void): void {
    const { peer, watcher } = this.#run ?? {}
    if (watcher !== undefined) peer?.life.clock.after(afterMs, () => tell(watcher))
  }
}
