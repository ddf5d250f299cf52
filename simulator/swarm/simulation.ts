/**
 * Runs the product's own swarm logic (picker, availability, super-seeding) on virtual time: one source with an image,
 * and peers that all download it, each over a link of its own. Some join late, leave, or freeze. Chunks have no bytes:
 * nothing is made, hashed or stored, so 1000 peers cost a minute and a few hundred MiB.
 *
 * Long: one loop over shared state.
 */
import { HAVE_COPIES_MS, HAVE_MORE_MS, PICK_MS, SERVED_CHANNELS_MAX } from '../../protocols/limits.ts'
import { type DownloadState, HERE, startDownload } from '../../migration/swarm/download-state.ts'
import { type Effect, type Event, step } from '../../migration/swarm/picker.ts'
import { startSuperSeeding, type SuperSeeding } from '../../migration/swarm/receivers.ts'
import { type Event as SeedingEvent, step as stepSeeding } from '../../migration/swarm/super-seeding.ts'
import { set } from '../../protocols/swarm/have-map.ts'
import { World } from '../world.ts'
import { MBIT } from './fluid-bound.ts'
import { AccessLink, type Sending } from './access-link.ts'
import { boundOf, type Kind, kindOf, type Setting, stays } from './setting.ts'

export type Result = {
  readonly boundMs: number
  readonly lastMs: number
  readonly medianMs: number
  /** The number of chunks that the source sent, divided by the number of chunks in the image. */
  readonly egress: number
  /** The share of received chunks that were duplicates. */
  readonly duplicates: number
  /**
   * The most chunks that entered any one site from outside, divided by the number of chunks in the image. It is 0
   * without sites.
   */
  readonly ingress: number
  readonly events: number
  /**
   * The time at which each peer had the whole image, in the order of the peers. It is `Infinity` for a peer that never
   * finished.
   */
  readonly doneMs: readonly number[]
  /**
   * The running totals of chunks sent and received on each access link, sampled every second. The source's link comes
   * first.
   */
  readonly passed: readonly { readonly name: string; readonly sent: number[]; readonly received: number[] }[]
}

const LAN_MBIT = 1_000
const LAN_DELAY_MS = 0.2
/** A swarm is considered stuck once it has run for this many times the lower bound on its download time. */
const PATIENCE = 10
const SOURCE = 'source'
const nameOf = (at: number): string => `p${at}`

/** The requests of one downloader at one server, in order. */
type Queue = { readonly from: Peer; readonly near: boolean; readonly wants: Set<number>; sending: boolean }

/** An access link with the peers behind it: a single peer, or all peers of a site. */
type Uplink = { readonly name: string; readonly link: AccessLink; readonly members: Peer[]; ingress: number }

type Peer = {
  readonly name: string
  readonly kind: Kind
  readonly place: Uplink
  readonly lan: AccessLink
  /** The request queues of the peers that download from this peer, in round-robin order. `queueOf` indexes them by name. */
  readonly queues: Queue[]
  readonly queueOf: Map<string, Queue>
  /** The state of the peer's download. It is `undefined` at the source, and at peers that only serve. */
  readonly download: DownloadState | undefined
  /** The peers from which a part of a chunk has arrived since the last tick. */
  bringing: Set<string>
  /**
   * The chunks that the peer has stored but not yet announced. `isCopy` marks a chunk from a peer of the same site,
   * which is announced to other sites later.
   */
  news: { readonly index: number; readonly isCopy: boolean }[]
  doneMs: number
  /** Whether the peer has joined and not left. */
  here: boolean
  /** Whether the peer has joined, and has neither left nor frozen. */
  alive: boolean
}

export function simulate(setting: Setting, seed: number): Result {
  return new Simulation(setting, seed).run()
}

class Simulation {
  readonly #setting: Setting
  readonly #world: World
  readonly #source: Peer
  readonly #peers: Peer[]
  readonly #holders: Peer[]
  readonly #byName: Map<string, Peer>
  readonly #places = new Map<string, Uplink>()
  readonly #seeding: SuperSeeding
  /** The peers that download from the source. A peer's index is its key in the source's super-seeding state. */
  readonly #receivers: Peer[]
  readonly #keys: Map<Peer, number>
  /** For each peer, the peers from which it downloads. */
  readonly #graph: Map<Peer, Set<Peer>>
  #left: number

  constructor(setting: Setting, seed: number) {
    const { peers, chunks, source } = setting
    this.#setting = setting
    this.#world = new World(seed)
    const all = Array.from({ length: chunks }, (_, index) => index)
    this.#source = this.#peer(SOURCE, { ...kindOf(setting, 0), ...source, joinMs: 0 }, undefined)
    this.#holders = Array.from({ length: setting.holders.count }, (_, at) =>
      this.#peer(`h${at}`, { ...kindOf(setting, 0), ...setting.holders }, undefined),
    )
    for (const peer of [this.#source, ...this.#holders]) peer.here = peer.alive = true
    this.#peers = Array.from({ length: peers }, (_, at) => {
      const name = nameOf(at)
      const kind = kindOf(setting, at)
      const download = startDownload(this.#image(), all, this.#world.random(name), kind.joinMs, name)
      return this.#peer(name, kind, download, setting.sites === 0 ? name : `site${at % setting.sites}`)
    })
    this.#left = this.#peers.filter(({ kind }) => stays(kind)).length
    this.#byName = new Map([this.#source, ...this.#holders, ...this.#peers].map((peer) => [peer.name, peer]))
    this.#seeding = startSuperSeeding(setting, all, this.#world.random('seeding'), 0)
    this.#receivers = this.#peers.slice(0, SERVED_CHANNELS_MAX)
    this.#keys = new Map(this.#receivers.map((peer, key) => [peer, key]))
    this.#graph = this.#draw()
    for (const peer of this.#peers) this.#live(peer)
    this.#beat()
  }

  run(): Result {
    const boundMs = boundOf(this.#setting)
    const untilMs = boundMs * PATIENCE
    const passed = [...this.#places.values()].map((place) => ({ place, sent: [0], received: [0] }))
    while (this.#left > 0 && this.#world.nowMs < untilMs) {
      this.#world.run(this.#world.nowMs + 1_000)
      for (const { place, sent, received } of passed) {
        sent.push(place.link.sent)
        received.push(place.ingress)
      }
    }
    const times = this.#peers.flatMap(({ doneMs, kind }) => (stays(kind) ? doneMs : [])).sort((a, b) => a - b)
    let came = 0
    let twice = 0
    for (const { download } of this.#peers) {
      came += download?.meter.frames ?? 0
      twice += (download?.meter.duplicateBytes ?? 0) / this.#setting.chunkBytes
    }
    return {
      boundMs,
      lastMs: times.at(-1) as number,
      medianMs: times[Math.floor(times.length / 2)] as number,
      egress: this.#source.place.link.sent / this.#setting.chunks,
      duplicates: twice / came,
      ingress:
        this.#setting.sites && Math.max(...this.#sites().map((site) => site.ingress)) / this.#setting.chunks,
      events: this.#world.steps,
      doneMs: this.#peers.map(({ doneMs }) => doneMs),
      passed: passed.map(({ place, ...counts }) => ({ name: place.name, ...counts })),
    }
  }

  // Setup

  #image(): { bytes: number; chunkBytes: number } {
    const { chunks, chunkBytes } = this.#setting
    return { bytes: chunks * chunkBytes, chunkBytes }
  }

  #peer(name: string, kind: Kind, download: DownloadState | undefined, site = name): Peer {
    const { chunkBytes } = this.#setting
    const lanMs = chunkBytes / (LAN_MBIT * MBIT)
    const lan: AccessLink = new AccessLink(
      this.#world,
      { up: lanMs, down: lanMs, delay: LAN_DELAY_MS },
      1,
      () => this.#takeTurn(peer, true),
    )
    const peer: Peer = {
      name,
      kind,
      place: this.#place(site, kind),
      lan,
      queues: [],
      queueOf: new Map(),
      download,
      bringing: new Set(),
      news: [],
      doneMs: Infinity,
      here: false,
      alive: false,
    }
    peer.place.members.push(peer)
    return peer
  }

  #place(name: string, kind: Kind): Uplink {
    const known = this.#places.get(name)
    if (known !== undefined) return known
    const { chunkBytes, delayMs, queueMs, parts } = this.#setting
    const ms = {
      up: chunkBytes / (kind.upMbit * MBIT),
      down: chunkBytes / (kind.downMbit * MBIT),
      delay: delayMs + queueMs,
    }
    const members: Peer[] = []
    const next = (): Sending | undefined => {
      for (const member of members.slice()) {
        members.push(members.shift() as Peer)
        const sending = this.#takeTurn(member, false)
        if (sending !== undefined) return sending
      }
      return undefined
    }
    const place = { name, link: new AccessLink(this.#world, ms, parts, next), members, ingress: 0 }
    this.#places.set(name, place)
    return place
  }

  #sites(): Uplink[] {
    return [...new Set(this.#peers.map(({ place }) => place))]
  }

  #live(peer: Peer): void {
    const { joinMs, leaveMs, freezeMs } = peer.kind
    this.#world.after(joinMs, () => {
      peer.here = peer.alive = true
      const others = this.#graph.get(peer) as Set<Peer>
      for (const other of others)
        if (other.here) {
          this.#connect(peer, other)
          this.#connect(other, peer)
        }
      for (const holder of this.#holders) this.#connect(peer, holder)
      const key = this.#keys.get(peer)
      if (key !== undefined) this.#greet(peer, key)
    })
    if (freezeMs < Infinity) this.#world.after(freezeMs, () => (peer.alive = false))
    if (leaveMs < Infinity) this.#world.after(leaveMs, () => this.#leave(peer))
  }

  #leave(peer: Peer): void {
    peer.here = peer.alive = false
    const key = this.#keys.get(peer)
    this.#later(1, false, () => {
      for (const other of this.#peers) this.#step(other, { kind: 'lost', peer: peer.name })
      if (key !== undefined) this.#seed({ kind: 'gone', key })
    })
  }

  /**
   * Builds a random graph of peers. Each peer knows the peers of its site. Its two neighbours on random rings of all
   * peers are then added, ring by ring, until it knows about `degree` peers or all of them.
   */
  #draw(): Map<Peer, Set<Peer>> {
    const { degree } = this.#setting
    const neighbours = ({ place, name }: Peer): Peer[] => place.members.filter((other) => other.name !== name)
    const known = new Map(this.#peers.map((peer) => [peer, new Set(neighbours(peer))]))
    const most = Math.min(degree, this.#peers.length - 1)
    const dice = this.#world.random('graph')
    while ((known.get(this.#peers[0] as Peer) as Set<Peer>).size < most) {
      const circle = dice.shuffle(this.#peers)
      circle.forEach((peer, at) => {
        const next = circle[(at + 1) % circle.length] as Peer
        known.get(peer)?.add(next)
        known.get(next)?.add(peer)
      })
    }
    return known
  }

  /** Connects `peer` as a downloader to `other`, which reports the chunks that it has. */
  #connect(peer: Peer, other: Peer): void {
    if (other.queueOf.has(peer.name)) return
    const near = peer.place === other.place
    const queue = { from: peer, near, wants: new Set<number>(), sending: false }
    other.queues.push(queue)
    other.queueOf.set(peer.name, queue)
    const rttMs = near ? 2 * LAN_DELAY_MS : 2 * this.#setting.delayMs
    this.#later(2, near, () => {
      this.#step(peer, { kind: 'source', peer: other.name, isSameSite: near, rttMs })
      if (near) this.#step(peer, { kind: 'local-downloader', peer: other.name, isActive: true })
      const isSource = other === this.#source
      const map = { from: 0, count: 0, bits: new Uint8Array(0), superSeeds: isSource }
      this.#step(peer, { kind: 'have', peer: other.name, ...map })
      if (!isSource) this.#step(peer, { kind: 'have-more', peer: other.name, indexes: this.#heldBy(other) })
    })
  }

  #heldBy({ download }: Peer): number[] {
    const { chunks, holders } = this.#setting
    if (download === undefined)
      return Array.from({ length: Math.floor(chunks * holders.share) }, (_, index) => index)
    return [...download.state.keys()].filter((index) => download.state[index] === HERE)
  }

  #greet(peer: Peer, key: number): void {
    this.#connect(peer, this.#source)
    const { chunks: count } = this.#setting
    const bits = new Uint8Array(Math.ceil(count / 8))
    const site = peer.place.name
    this.#later(1, false, () => this.#seed({ kind: 'receiver', key, peer: peer.name, site }))
    this.#later(3, false, () => this.#seed({ kind: 'needs-not', key, from: 0, count, bits, last: true }))
    const held = new Uint8Array(bits.length)
    for (const holder of this.#holders) for (const index of this.#heldBy(holder)) set(held, index)
    if (this.#holders.length > 0)
      this.#later(4, false, () => this.#seed({ kind: 'elsewhere', key, from: 0, count, bits: held }))
  }

  #beat(): void {
    this.#world.after(PICK_MS, () => {
      this.#seed({ kind: 'tick' })
      for (const peer of this.#peers) {
        const { bringing } = peer
        peer.bringing = new Set()
        this.#step(peer, { kind: 'tick', receivingFrom: bringing })
      }
      if (this.#left > 0) this.#beat()
    })
  }

  // Events

  /** Calls `run` after `ways` one-way delays between peers: on the LAN if `near` is set, otherwise between sites. */
  #later(ways: number, near: boolean, run: () => void): void {
    const { delayMs, queueMs } = this.#setting
    this.#world.after(ways * (near ? LAN_DELAY_MS : delayMs + queueMs), run)
  }

  #seed(event: SeedingEvent): void {
    for (const effect of stepSeeding(this.#seeding, event, this.#world.nowMs)) {
      const { indexes } = effect
      const peer = this.#receivers[effect.key] as Peer
      this.#later(1, false, () => this.#step(peer, { kind: 'have-more', peer: SOURCE, indexes }))
    }
  }

  #step(peer: Peer, event: Event): void {
    const { download } = peer
    if (download === undefined || !peer.alive || peer.doneMs < Infinity) return
    for (const effect of step(download, event, this.#world.nowMs)) this.#perform(peer, effect)
  }

  #perform(peer: Peer, effect: Effect): void {
    switch (effect.kind) {
      case 'want':
      case 'cancel': {
        const other = this.#byName.get(effect.peer) as Peer
        return this.#later(1, peer.place === other.place, () => this.#asked(peer, other, effect))
      }
      case 'write':
        return void this.#world.after(1, () => this.#stored(peer, effect))
      case 'complete':
        peer.doneMs = this.#world.nowMs
        if (stays(peer.kind)) this.#left--
        return
      case 'drop':
        return
      case 'ban':
      case 'starved':
        throw new Error(`${peer.name} at ${this.#world.nowMs} ms: ${JSON.stringify(effect)}`)
    }
  }

  #asked(peer: Peer, other: Peer, { kind, indexes }: Extract<Effect, { kind: 'want' | 'cancel' }>): void {
    const wants = other.queueOf.get(peer.name)?.wants
    if (wants === undefined || !other.alive) return
    for (const index of indexes)
      if (kind === 'want') wants.add(index)
      else wants.delete(index)
    if (other === this.#source && kind === 'want')
      this.#seed({ kind: 'wanted', key: this.#keys.get(peer) as number, indexes })
    other.place.link.wake()
    other.lan.wake()
  }

  /** Returns the next chunk that `peer` sends, to the next downloader that has no chunk in flight. */
  #takeTurn(peer: Peer, near: boolean): Sending | undefined {
    const { queues, name } = peer
    if (!peer.alive) return undefined
    for (let tried = 0; tried < queues.length; tried++) {
      const queue = queues.shift() as Queue
      queues.push(queue)
      const { from, wants } = queue
      const [index] = wants
      if (index === undefined || queue.sending || queue.near !== near) continue
      wants.delete(index)
      queue.sending = !near && this.#setting.parts > 1
      const bytes = this.#setting.chunkBytes
      return {
        to: near ? from.lan : from.place.link,
        sent: () => (queue.sending = false),
        arrives: () => from.bringing.add(name),
        arrived: () => {
          if (!near) from.place.ingress++
          if (peer.alive) this.#step(from, { kind: 'piece', peer: name, index, bytes })
        },
      }
    }
    return undefined
  }

  #stored(peer: Peer, { peer: from, index, bytes }: Extract<Effect, { kind: 'write' }>): void {
    if (!peer.alive) return
    const isFirst = peer.news.length === 0
    peer.news.push({ index, isCopy: this.#byName.get(from)?.place === peer.place })
    this.#step(peer, { kind: 'stored', index, bytes })
    if (isFirst) this.#world.after(peer.doneMs < Infinity ? 0 : HAVE_MORE_MS, () => this.#tell(peer))
  }

  /** Announces a peer's new chunks to its downloaders and to the source. */
  #tell(peer: Peer): void {
    const { news } = peer
    peer.news = []
    if (!peer.alive) return
    const indexes = news.map(({ index }) => index)
    const copies = news.flatMap(({ index, isCopy }) => (isCopy ? index : []))
    const tell = (near: boolean, told: readonly number[]): void =>
      this.#later(1, near, () => {
        for (const queue of peer.queues)
          if (queue.near === near)
            this.#step(queue.from, { kind: 'have-more', peer: peer.name, indexes: told })
      })
    if (this.#setting.sites > 0) tell(true, indexes)
    tell(
      false,
      news.flatMap(({ index, isCopy }) => (isCopy ? [] : index)),
    )
    if (copies.length > 0) this.#world.after(HAVE_COPIES_MS, () => tell(false, copies))
    this.#later(1, false, () => {
      const key = this.#keys.get(peer)
      if (key === undefined) return
      this.#seed({ kind: 'gained', key, indexes })
      if (peer.doneMs < Infinity) this.#seed({ kind: 'gone', key })
    })
  }
}
