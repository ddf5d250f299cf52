/**
 * Manages this host's tunnels: opens them for a packet, a move or a relayed tunnel, and performs what path-rules.ts
 * decides.
 *
 * Invariant: without a tunnel no timer runs, and nothing is sent.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { NETWORK_MTU } from '../../../../protocols/networks.ts'
import { type Done, failed, ok, refuse } from '../../../../protocols/outcome.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import {
  ENDPOINT,
  type Offer,
  PACKETS,
  PROTOCOL,
  type TunnelAsk,
  tunnelAsk,
  tunnelClosed,
  type TunnelFrame,
  tunnelFrame,
  type TunnelPath,
  tunnelSeen,
  tunnelTerms,
} from '../../../../protocols/tunnel/messages.ts'
import { attempt, poll, type Routine, Runner, waitFor } from '../../../base/routine.ts'
import type {
  OwnEnd,
  Probe,
  TunnelDevices,
  TunnelPlan,
  Wire,
} from '../../../drivers/network/tunnel-devices.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { PacketWindow } from './packet-window.ts'
import {
  counted,
  due,
  echoed,
  type Effect,
  IDLE_MS,
  improves,
  newTunnel,
  PROBE_MS,
  recheck,
  workingPath,
} from './path-rules.ts'
import { answer, ask, offer, type OpenTunnel, type RoundHost } from './rounds.ts'

const TICK_MS = PROBE_MS / 2
/**
 * The intervals at which byte counters are read, each time by running a program. The guests' counters are read more
 * often, because they also reveal a dead path.
 */
const READ_MS = { guests: 2_000, wires: 10_000 }
const OPEN_MS = 10_000
/**
 * The delay before a `knock` frame, which the other host sends after negotiating a tunnel, triggers a probe of the
 * direct path. The frame may overtake the WireGuard handshake that was sent before it.
 */
const KNOCK_MS = 50
/** The packet sizes that `probe` tries for up to SIZES_MS to find the MTU. */
const SIZES = [NETWORK_MTU, 1_280, 1_200, 1_100, 1_000, 576, 68]
const SIZES_MS = 2_000

type Ports = { readonly clock: Clock; readonly transport: Transport; readonly tunnels: TunnelDevices }
type Mesh = {
  state(): MeshState
  /** Returns all known peers, including peers that are missing from a log that is still being read. */
  known(): readonly PeerId[]
  /** Returns whether a tunnel to the peer is allowed. It is not once either peer is removed. */
  admits(peer: PeerId): boolean
  reaches(peer: PeerId): boolean
  /** Counts the UDP bytes that were exchanged with a host. */
  count(peer: PeerId, bytes: number): void
}

/** The measured state of a tunnel. `mtu` is the size of the largest guest packet that passed. */
export type TunnelReport = { path: TunnelPath | 'down'; via?: PeerId; rttMs?: number; mtu?: number }

export class Tunnels {
  readonly #ports: Ports
  readonly #mesh: Mesh
  readonly #runner: Runner
  readonly #host: RoundHost
  readonly #tunnels = new Map<PeerId, OpenTunnel>()
  /** The peers whose tunnels are held open, keyed by the reason that was given to `keep`. */
  readonly #kept = new Map<string, Set<PeerId>>()
  readonly #measurements = new Set<{ readonly peer: PeerId; mtu: number }>()
  #isReading = false

  constructor(ports: Ports, mesh: Mesh) {
    this.#ports = ports
    this.#mesh = mesh
    this.#runner = new Runner(ports.clock)
    this.#host = {
      clock: ports.clock,
      transport: ports.transport,
      tunnels: this.#tunnels,
      peers: () => mesh.state().peers,
      reaches: (peer) => mesh.reaches(peer),
      open: (peer) => this.#open(peer),
      isRelay: (peer) => this.#isRelay(peer),
      apply: () => waitFor((done) => this.#apply(done)),
      probe: (peer, path) => this.#probe(peer, path),
      step: (tunnel) => this.#step(tunnel),
    }
  }

  start(): void {
    const { transport, tunnels } = this.#ports
    const runner = this.#runner
    tunnels.watch(
      {
        peers: () => this.#mesh.known(),
        wanted: runner.guard((peer) => void this.#want(peer)),
        echoed: runner.guard((peer, probe) => this.#echoed(peer, probe)),
        probed: runner.guard((peer, path) => this.#try(peer, path)),
        packet: runner.guard((peer, data) => this.#carry(peer, data)),
        left: runner.guard(() => this.#left()),
      },
      runner.guard((plans) => {
        for (const plan of plans) this.#adopt(plan)
        this.#apply()
      }),
    )
    transport.serve(PROTOCOL, {
      request: runner.guard((from, frame, reply) => this.#asked(from, tunnelAsk.decode(frame), reply)),
    })
    transport.serve(PACKETS, {
      frame: runner.guard((from, frame) => this.#received(from, tunnelFrame.decode(frame))),
    })
    transport.watch((peer, isConnected) => {
      const tunnel = this.#tunnels.get(peer)
      if (isConnected && tunnel?.failure !== undefined) Object.assign(tunnel, { round: 0, roundMs: 0 })
    })
  }

  /** Stops managing the tunnels. They keep working, unless this peer has left its mesh. */
  stop(): void {
    for (const tunnel of this.#tunnels.values()) if (!this.#mesh.admits(tunnel.peer)) this.#remove(tunnel)
    this.#runner.stop()
  }

  /** Opens a tunnel and keeps it until `release`, even after a failure. Calls `done` once the tunnel carries packets. */
  keep(peer: PeerId, reason: string, done: Done<void>): void {
    this.#kept.set(reason, (this.#kept.get(reason) ?? new Set<PeerId>()).add(peer))
    this.#runner.run(this.#bringUp(peer), done)
  }

  release(reason: string): void {
    this.#kept.delete(reason)
  }

  /** Returns whether this host has a tunnel for guest packets to the peer. */
  has(peer: PeerId): boolean {
    return this.#tunnels.get(peer)?.carries === true
  }

  /** Returns the tunnels, except for tunnels to relays that were tried without success. */
  list(): readonly Readonly<OpenTunnel>[] {
    return [...this.#tunnels.values()].filter(({ carries, isUp, isWanted }) => carries || isUp || isWanted)
  }

  /** Opens the tunnel if need be, and measures it with packets. */
  *probe(peer: PeerId): Routine<TunnelReport> {
    const opened = yield* attempt(this.#bringUp(peer))
    const tunnel = this.#tunnels.get(peer)
    if (!opened.ok || tunnel === undefined) return { path: 'down' }
    const found = { peer, mtu: 0 }
    const tryLargerSizes = (): boolean => {
      for (const bytes of SIZES) if (bytes > found.mtu && tunnel.path) this.#probe(peer, tunnel.path, bytes)
      return found.mtu === NETWORK_MTU
    }
    this.#measurements.add(found)
    yield* poll(SIZES_MS, tryLargerSizes, TICK_MS)
    this.#measurements.delete(found)
    return found.mtu === 0 ? { path: 'down' } : { ...reportOf(tunnel), mtu: found.mtu }
  }

  /** Opens a tunnel and waits for a fresh echo, because the other host may have rebooted since the last echo. */
  *#bringUp(peer: PeerId): Routine {
    const tunnel = this.#want(peer)
    const hasEchoed = tunnel && recheck(tunnel, this.#ports.clock.nowMs())
    if (tunnel !== undefined) this.#step(tunnel)
    const isUp = yield* poll(OPEN_MS, () => this.has(peer) && hasEchoed?.() === true)
    const what = `the tunnel to ${this.#mesh.state().peers[peer]?.name ?? peer}`
    if (!isUp) refuse(tunnel?.failure ?? { code: 'TIMEOUT', what, afterMs: OPEN_MS })
    yield* this.#host.apply()
  }

  #want(peer: PeerId): OpenTunnel | undefined {
    if (peer === this.#ports.transport.self || !this.#mesh.admits(peer)) return undefined
    const tunnel = this.#open(peer)
    if (!tunnel.isWanted && !tunnel.carries) Object.assign(tunnel, { round: 0, roundMs: 0 })
    Object.assign(tunnel, { isWanted: true, usedMs: this.#ports.clock.nowMs() })
    this.#step(tunnel)
    return tunnel
  }

  #open(peer: PeerId): OpenTunnel {
    const found = this.#tunnels.get(peer)
    if (found !== undefined) return found
    const tunnel = { ...newTunnel(peer, this.#ports.clock.nowMs()), window: new PacketWindow(), udpBytes: 0 }
    this.#tunnels.set(peer, tunnel)
    this.#schedule()
    return tunnel
  }

  /**
   * Adopts a tunnel that was found in the host's devices at startup. A newer negotiation wins, because a move or the
   * other peer may have opened the tunnel while the devices were read.
   */
  #adopt(plan: TunnelPlan): void {
    const tunnel = this.#open(plan.peer)
    if (tunnel.key === undefined) Object.assign(tunnel, plan, { isUp: plan.path !== undefined })
  }

  #remove(tunnel: OpenTunnel): void {
    if (this.#tunnels.get(tunnel.peer) !== tunnel) return
    this.#tunnels.delete(tunnel.peer)
    Object.assign(tunnel, { current: undefined, isUp: false })
    for (const other of this.#tunnels.values()) if (other.relay === tunnel.peer) other.probeMs = 0
    if (tunnel.relay !== undefined) this.#giveUpRelay(tunnel.relay)
    this.#apply()
  }

  #schedule(): void {
    this.#runner.soon('guests', READ_MS.guests, () => this.#readGuests())
    this.#runner.soon('wires', READ_MS.wires, () => this.#readWires())
    this.#runner.soon('tick', TICK_MS, () => {
      for (const tunnel of this.#tunnels.values()) this.#step(tunnel)
      if (this.#tunnels.size > 0) this.#schedule()
    })
  }

  #step(tunnel: OpenTunnel): void {
    const { peer } = tunnel
    if (!this.#mesh.admits(peer)) return this.#remove(tunnel)
    this.#perform(tunnel, due(tunnel, this.#ports.clock.nowMs(), this.#isKept(peer) || this.#isRelay(peer)))
  }

  #perform(tunnel: OpenTunnel, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'probe') this.#probe(tunnel.peer, effect.path)
      else if (effect.kind === 'apply') this.#apply()
      else if (effect.kind === 'close') this.#close(tunnel)
      else if (tunnel.current === undefined) this.#runner.run(offer(this.#host, tunnel))
    }
  }

  #isKept(peer: PeerId): boolean {
    return this.#kept.values().some((peers) => peers.has(peer))
  }

  #isRelay(peer: PeerId): boolean {
    return this.#tunnels.values().some(({ relay, current }) => relay === peer || current?.relay === peer)
  }

  #apply(done?: Done<OwnEnd | undefined>): void {
    const applied: Done<OwnEnd | undefined> = (outcome) => {
      if (!outcome.ok) this.#runner.soon('apply', READ_MS.guests, () => this.#apply())
      done?.(outcome)
    }
    this.#ports.tunnels.apply(() => [...this.#tunnels.values()].map(planOf), this.#runner.guard(applied))
  }

  #probe(peer: PeerId, path: TunnelPath, bytes = 0): void {
    this.#ports.tunnels.probe(peer, { path, bytes, sentMs: this.#ports.clock.nowMs() })
  }

  #try(peer: PeerId, path: TunnelPath): void {
    const tunnel = this.#tunnels.get(peer)
    if (tunnel !== undefined && improves(tunnel, path)) this.#probe(peer, path)
  }

  #echoed(peer: PeerId, { path, sentMs, bytes }: Probe): void {
    const tunnel = this.#tunnels.get(peer)
    const nowMs = this.#ports.clock.nowMs()
    const rttMs = nowMs - sentMs
    // The send time is echoed by the other host, so an implausible value is ignored.
    if (tunnel === undefined || !(rttMs >= 0 && rttMs < OPEN_MS)) return
    for (const each of this.#measurements) if (each.peer === peer) each.mtu = Math.max(each.mtu, bytes)
    this.#perform(tunnel, echoed(tunnel, path, rttMs, nowMs))
  }

  /**
   * Asks the other peer to close an idle tunnel. A working tunnel stays if that peer does not answer, because it could
   * not be opened again without that peer.
   */
  #close(tunnel: OpenTunnel): void {
    if (tunnel.key === undefined) return this.#remove(tunnel)
    const hasLeft = !this.#ports.tunnels.hasRouters()
    this.#runner.run(ask(this.#host, tunnel.peer, { kind: 'close', hasLeft }, tunnelClosed), (outcome) => {
      if (!tunnel.isUp || (outcome.ok && outcome.value.isClosed)) this.#closed(tunnel)
    })
  }

  #closed(tunnel: OpenTunnel): void {
    this.#remove(tunnel)
    if (this.#isKept(tunnel.peer)) this.#want(tunnel.peer)
  }

  #giveUpRelay(peer: PeerId): void {
    const leg = this.#tunnels.get(peer)
    if (leg !== undefined && !((leg.carries || leg.isWanted) && this.#ports.tunnels.hasRouters()))
      Object.assign(leg, { usedMs: -Infinity, closeMs: 0 })
  }

  #left(): void {
    for (const tunnel of this.#tunnels.values())
      Object.assign(tunnel, { isWanted: this.#isKept(tunnel.peer), usedMs: -Infinity, closeMs: 0 })
    this.#apply()
  }

  #asked(from: PeerId, question: TunnelAsk, reply: Done<Uint8Array>): void {
    if (question.kind === 'offer') return this.#offered(from, question, reply)
    const tunnel = this.#tunnels.get(from)
    if (question.kind === 'where')
      return this.#readWires((wires) => {
        const seen = wires?.get(from)?.seen ?? ''
        reply(ok(tunnelSeen.encode(ENDPOINT.test(seen) ? { seen } : {})))
      })
    const isUsed = tunnel?.carries === true && this.#ports.clock.nowMs() - tunnel.usedMs < IDLE_MS / 2
    const isClosed = tunnel === undefined || (!this.#isRelay(from) && (question.hasLeft || !isUsed))
    reply(ok(tunnelClosed.encode({ isClosed })))
    if (isClosed && tunnel !== undefined) this.#closed(tunnel)
  }

  #offered(from: PeerId, offered: Offer, reply: Done<Uint8Array>): void {
    if (!this.#mesh.admits(from)) return reply(failed({ code: 'NOT_ADMITTED', peer: from }))
    const { networks = {}, peers } = this.#mesh.state()
    const isCarried = this.has(from) && this.#tunnels.get(from)?.key === offered.key
    const carries = isCarried || (offered.carries && (this.#ports.tunnels.hasRouters() || this.#isKept(from)))
    if (!carries && !(offered.needsRelay && Object.keys(networks).length > 0)) {
      const name = peers[this.#ports.transport.self]?.name ?? ''
      return reply(failed({ code: 'NO_TUNNEL', host: name }))
    }
    const isNew = !this.#tunnels.has(from)
    const tunnel = this.#open(from)
    this.#runner.run(answer(this.#host, tunnel, { ...offered, carries }), (terms) => {
      if (!terms.ok && isNew && !tunnel.isWanted && tunnel.current === undefined) this.#remove(tunnel)
      reply(terms.ok ? ok(tunnelTerms.encode(terms.value)) : terms)
    })
  }

  #carry(peer: PeerId, data: Uint8Array): void {
    const sent = this.#tunnels.get(peer)?.window.admit(data.length, this.#ports.clock.nowMs())
    if (sent !== undefined) this.#send(peer, { kind: 'packet', sent, data })
  }

  #received(from: PeerId, frame: TunnelFrame): void {
    const window = this.#tunnels.get(from)?.window
    if (window === undefined) return
    if (frame.kind === 'knock') return this.#runner.soon(from, KNOCK_MS, () => this.#try(from, 'direct'))
    if (frame.kind === 'ack') return window.acknowledge(frame.sent)
    this.#ports.tunnels.deliver(from, frame.data)
    if (window.receive(frame.sent)) this.#send(from, { kind: 'ack', sent: frame.sent })
  }

  #send(peer: PeerId, frame: TunnelFrame): void {
    this.#ports.transport.send(peer, PACKETS, tunnelFrame.encode(frame))
  }

  #readGuests(): void {
    if (this.#isReading || !this.#ports.tunnels.hasRouters()) return
    this.#isReading = true
    this.#ports.tunnels.guestBytes((read) => {
      this.#isReading = false
      for (const [peer, bytes] of read.ok ? read.value : []) {
        const tunnel = this.#tunnels.get(peer)
        if (tunnel !== undefined) counted(tunnel, bytes, this.#ports.clock.nowMs())
      }
    })
  }

  #readWires(done?: (wires: ReadonlyMap<PeerId, Wire> | undefined) => void): void {
    this.#ports.tunnels.wires((read) => {
      // After a failed read of the byte counters the tunnels are configured again, because the devices may still be
      // forwarding in a namespace that cannot be entered any more.
      if (!read.ok && !this.#runner.isStopped) this.#apply()
      for (const [peer, { bytes }] of read.ok ? read.value : []) {
        this.#mesh.count(peer, bytes)
        const tunnel = this.#tunnels.get(peer)
        if (tunnel !== undefined) tunnel.udpBytes += bytes
      }
      done?.(read.ok ? read.value : undefined)
    })
  }
}

export function reportOf(tunnel: Readonly<OpenTunnel>): TunnelReport {
  const { relay, rttMs } = tunnel
  const path = workingPath(tunnel)
  if (path === undefined) return { path: 'down' }
  return {
    path,
    ...(path === 'relayed' && relay !== undefined && { via: relay }),
    ...(rttMs !== undefined && { rttMs: Math.round(rttMs * 10) / 10 }),
  }
}

function planOf({ peer, key, carries, endpoint, relay, path, sessions }: TunnelPlan): TunnelPlan {
  return { peer, key, carries, endpoint, relay, path, sessions: { ...sessions } }
}
