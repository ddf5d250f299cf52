/**
 * Sites, the links between them, and how long bytes take on them. All peers of a site share its uplink. Inside a site
 * each peer has a switch port of its own.
 *
 * Loss appears as it does with TCP: a retransmission delays the packet and everything behind it.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { type ByPurpose, byPurpose, type Purpose } from '../../protocols/traffic.ts'
import type { Random } from '../random.ts'
import type { World } from '../world.ts'

export type LinkOptions = {
  /** One-way latency inside a site, ms. */
  readonly lanMs: number
  /** One-way latency between two sites, ms. Each pair draws its own from this range. */
  readonly wanMs: { readonly min: number; readonly max: number }
  /** How much later a frame may arrive, as a share of the latency, 0..1. */
  readonly jitter: number
  /** Probability that a packet between two sites is lost. */
  readonly loss: number
  /** Whether lost frames are dropped, as by a datagram transport, instead of delayed by a retransmission. */
  readonly drops: boolean
  readonly uplinkMbit: number
  readonly lanMbit: number
}

export const LINKS: LinkOptions = {
  lanMs: 0.25,
  wanMs: { min: 5, max: 75 },
  jitter: 0.1,
  loss: 0.001,
  drops: false,
  uplinkMbit: 100,
  lanMbit: 1_000,
}

/** A link that sends one frame after another. */
type Link = {
  bytesPerMs: number
  freeAtMs: number
  framesFreeAtMs: number
  /** The total bytes that were sent or are waiting to be sent. */
  bytes: number
}
type Site = {
  readonly name: string
  readonly index: number
  readonly up: Link
  readonly down: Link
  /** The bytes that have arrived from other sites. */
  receivedBytes: number
  readonly ports: Port[]
  /** Whether the site is cut off from all other sites. */
  cut: boolean
}
/**
 * A failed uplink that several sites share. These sites reach no other site, and with `alone` they do not reach each
 * other either.
 */
type FailedLine = { readonly sites: ReadonlySet<Site>; readonly alone: boolean }
/** The switch port to which a peer is connected. */
export type Port = {
  readonly peer: PeerId
  readonly index: number
  readonly site: Site
  readonly link: Link
  /** The bytes that the peer has sent to other sites and received from them. */
  readonly bytes: ByPurpose
}

/**
 * The longest delay that queued bulk data adds to a frame, which models a router's buffer. Fair queueing between
 * connections prevents longer delays.
 */
const BUFFER_MS = 100
const PACKET_BYTES = 1_400
/**
 * The size of the IP and TCP headers of each packet and of its acknowledgement. They count as traffic, but take no
 * time.
 */
export const PACKET_HEADERS_BYTES = 52
/** Linux's minimum retransmission timeout. */
const RETRANSMIT_MS_MIN = 200

export class Links {
  readonly #world: World
  readonly #options: LinkOptions
  readonly #random: Random
  readonly #sites = new Map<string, Site>()
  readonly #ports = new Map<PeerId, Port>()
  /** One-way latency by pair of sites, ms. */
  readonly #latencies = new Map<number, number>()
  /** Loss by pair of sites, where it differs from that of the options. */
  readonly #losses = new Map<number, number>()
  readonly #cutPeers = new Set<string>()
  readonly #failedLines = new Map<string, FailedLine>()

  constructor(world: World, options: LinkOptions) {
    this.#world = world
    this.#options = options
    this.#random = world.random('links')
  }

  plug(peer: PeerId, siteName: string): Port {
    const found = this.#ports.get(peer)
    if (found !== undefined) return found
    const { uplinkMbit, lanMbit } = this.#options
    let site = this.#sites.get(siteName)
    if (site === undefined) {
      site = {
        name: siteName,
        index: this.#sites.size,
        up: link(uplinkMbit),
        down: link(uplinkMbit),
        receivedBytes: 0,
        ports: [],
        cut: false,
      }
      this.#sites.set(siteName, site)
    }
    const port = {
      peer,
      index: this.#ports.size,
      site,
      link: link(lanMbit),
      bytes: byPurpose(),
    }
    site.ports.push(port)
    this.#ports.set(peer, port)
    return port
  }

  /** Sends bytes now, and returns the time at which the last byte arrives at `to`, or undefined if the frame is lost. */
  dueMs(from: Port, to: Port, bytes: number, bulk: boolean, purpose: Purpose): number | undefined {
    const { nowMs } = this.#world
    const latency = this.#jittered(from, to)
    if (from.site === to.site) return occupy(from.link, nowMs, bytes, bulk) + latency

    const headersBytes = PACKET_HEADERS_BYTES * Math.max(1, Math.ceil(bytes / PACKET_BYTES))
    this.charge(from, to, 2 * headersBytes, purpose)
    from.bytes[purpose] += bytes
    const sent = occupy(from.site.up, nowMs, bytes, bulk)
    // The downlink is occupied from now on, not from the arrival: else a frame from afar would hold up later ones from nearby.
    const due = Math.max(sent, occupy(to.site.down, nowMs, bytes, bulk)) + latency
    if (!this.#isLost(from, to, bytes)) return due
    return this.#options.drops && !bulk ? undefined : due + retransmitMs(latency)
  }

  /** Counts traffic that is not simulated as events and takes no time, half of it in each direction. */
  charge(a: Port, b: Port, bytes: number, purpose: Purpose): void {
    if (a.site === b.site) return
    chargeBothWays(a, bytes, purpose)
    chargeBothWays(b, bytes, purpose)
  }

  /** Returns the one-way latency, without jitter and queues. */
  latencyMs(from: Port, to: Port): number {
    if (from.site === to.site) return this.#options.lanMs
    const key = both(from.site, to.site)
    let ms = this.#latencies.get(key)
    if (ms === undefined) {
      const { min, max } = this.#options.wanMs
      const names = [from.site.name, to.site.name].toSorted().join(' ')
      // Each pair of sites has its own random stream, so that its latency does not depend on which pair is asked for
      // first.
      ms = min + (max - min) * this.#world.random(`latency ${names}`)()
      this.#latencies.set(key, ms)
    }
    return ms
  }

  /** Returns a random one-way delay for a small frame, as `dueMs` computes it on idle links. */
  drawMs(from: Port, to: Port): number {
    const latency = this.#jittered(from, to)
    return from.site !== to.site && this.#isLost(from, to, 1) ? latency + retransmitMs(latency) : latency
  }

  #jittered(from: Port, to: Port): number {
    return this.latencyMs(from, to) * (1 + this.#options.jitter * this.#random())
  }

  #isLost(from: Port, to: Port, bytes: number): boolean {
    const loss = this.#losses.get(both(from.site, to.site)) ?? this.#options.loss
    return loss > 0 && this.#random.chance(Math.min(1, loss * Math.ceil(bytes / PACKET_BYTES)))
  }

  /** Returns the mean round-trip time, with jitter but without queues. */
  meanRoundTripMs(a: Port, b: Port): number {
    return 2 * this.latencyMs(a, b) * (1 + this.#options.jitter / 2)
  }

  /** Sets the one-way latency of both directions. */
  setLatency(a: string, b: string, ms: number): void {
    this.#latencies.set(both(this.#site(a), this.#site(b)), ms)
  }

  setLoss(a: string, b: string, share: number): void {
    this.#losses.set(both(this.#site(a), this.#site(b)), share)
  }

  setUplink(site: string, upMbit: number, downMbit = upMbit): void {
    const { up, down } = this.#site(site)
    up.bytesPerMs = upMbit * 125
    down.bytesPerMs = downMbit * 125
  }

  /** Returns the bytes that have passed a site's uplink so far, excluding bytes that wait in its queues. */
  carried(site: string): { readonly upBytes: number; readonly downBytes: number } {
    const { up, receivedBytes } = this.#site(site)
    const waitingMs = Math.max(0, up.freeAtMs - this.#world.nowMs)
    return { upBytes: up.bytes - waitingMs * up.bytesPerMs, downBytes: receivedBytes }
  }

  /** Returns the bytes that a peer has exchanged with other sites so far, across all its restarts. */
  exchanged(port: Port): ByPurpose {
    return { ...port.bytes }
  }

  exchangedBySite(site: string): ByPurpose {
    const all = this.#site(site).ports.map((port) => this.exchanged(port))
    return byPurpose((purpose) => all.reduce((sum, bytes) => sum + bytes[purpose], 0))
  }

  arrived(from: Port, to: Port, bytes: number, purpose: Purpose): void {
    if (from.site === to.site) return
    to.site.receivedBytes += bytes
    to.bytes[purpose] += bytes
  }

  blocked(from: Port, to: Port): boolean {
    if (from.site !== to.site && (from.site.cut || to.site.cut)) return true
    if (from.site !== to.site && this.#failedLines.size > 0 && this.#isSplit(from.site, to.site)) return true
    return this.#cutPeers.size > 0 && this.#cutPeers.has(`${from.peer} ${to.peer}`)
  }

  /** Cuts one direction and leaves the other. */
  cutOneWay(from: PeerId, to: PeerId): void {
    this.#cutPeers.add(`${from} ${to}`)
  }

  cutSite(name: string): void {
    this.#site(name).cut = true
  }

  cutLine(name: string, sites: readonly string[], alone: boolean): void {
    this.#failedLines.set(name, { sites: new Set(sites.map((site) => this.#site(site))), alone })
  }

  healLine(name: string): void {
    this.#failedLines.delete(name)
  }

  heal(): void {
    for (const site of this.#sites.values()) site.cut = false
    this.#failedLines.clear()
    this.#cutPeers.clear()
  }

  healPair(a: PeerId, b: PeerId): void {
    this.#cutPeers.delete(`${a} ${b}`)
    this.#cutPeers.delete(`${b} ${a}`)
  }

  healSite(name: string): void {
    this.#site(name).cut = false
  }

  #isSplit(a: Site, b: Site): boolean {
    for (const { sites, alone } of this.#failedLines.values())
      if (sites.has(a) !== sites.has(b) || (alone && sites.has(a))) return true
    return false
  }

  #site(name: string): Site {
    const found = this.#sites.get(name)
    if (found === undefined) throw new Error(`no site ${name}`)
    return found
  }
}

function chargeBothWays(port: Port, bytes: number, purpose: Purpose): void {
  port.site.up.bytes += bytes / 2
  port.site.receivedBytes += bytes / 2
  port.bytes[purpose] += bytes
}

const link = (mbit: number): Link => ({
  bytesPerMs: mbit * 125,
  freeAtMs: 0,
  framesFreeAtMs: 0,
  bytes: 0,
})
const retransmitMs = (latencyMs: number): number => Math.max(RETRANSMIT_MS_MIN, 2 * latencyMs)
const both = (a: Site, b: Site): number => Math.min(a.index, b.index) * 65_536 + Math.max(a.index, b.index)

/**
 * Occupies the link for `bytes` from `atMs` on.
 * @returns When the last byte has left.
 */
function occupy(link: Link, atMs: number, bytes: number, bulk: boolean): number {
  const ms = bytes / link.bytesPerMs
  const behind = bulk
    ? link.freeAtMs
    : Math.max(link.framesFreeAtMs, Math.min(link.freeAtMs, atMs + BUFFER_MS))
  const end = Math.max(atMs, behind) + ms
  if (!bulk) link.framesFreeAtMs = end
  link.freeAtMs = Math.max(link.freeAtMs, atMs) + ms
  link.bytes += bytes
  return end
}
