/**
 * Which peers are alive, and to which this one stays connected: the shell of protocols/membership/.
 *
 * A site that is cut off from a quiet mesh has probed only a few peers. It shows all others as unreachable, too, but never tells
 * another peer so: each of them would have to refute that whenever a site returns.
 *
 * Membership knows nothing of sleep. A peer that the logs call asleep is shown so, is never silent, and has no place at other sites.
 */
import { type Clock, type Dice, periodicPauseMs } from '../../protocols/clock.ts'
import { QUIET } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { LOST_MS, MEETING_MS, ON_DEMAND_PEERS_MAX } from '../../protocols/limits.ts'
import type { Standing } from '../../protocols/membership/claim.ts'
import { type Member, memberOf, type Members } from '../../protocols/membership/members.ts'
import { type Event, step } from '../../protocols/membership/membership.ts'
import { message as swimMessage, PROTOCOL as SWIM } from '../../protocols/membership/messages.ts'
import { type Chosen, layoutOf, type Place } from '../../protocols/membership/neighbours.ts'
import { chosenOf, dropped, isFar, type Membership, newMembership } from '../../protocols/membership/state.ts'
import { votersOf } from '../../protocols/raft/configuration.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { ALL_KEPT, type Transport } from '../../protocols/transport.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { Reachability } from '../cluster/agreement/candidate-survey.ts'
import { Tasks } from '../base/tasks.ts'
import { allAdmitted, derived, restingPeers } from '../state/mesh-index.ts'
import type { MeshState } from '../state/mesh.ts'
import { isAsleep, sleepStateOf } from '../state/sleep.ts'

/** The shortest period of membership. */
const TICK_MS = 250
/** How soon a new voter, or the host of a new move, has its connections. */
const NEEDED_MS = 1_000
/** For membership to hear of a peer: after the log has called it awake, and after this peer's start. */
const HEARING_MS = 20_000

type Ports = { readonly clock: Clock; readonly dice: Dice; readonly transport: Transport }

const placesOf = derived((peers: MeshState['peers']): readonly Place[] =>
  allAdmitted(peers).map((each) => ({
    ...each,
    relayed: peers[each.peer]?.addresses.some((address) => address.includes('/p2p-circuit')) === true,
  })),
)
const meteredOf = derived(
  (places: readonly Place[]) => new Set(places.flatMap(({ metered, peer }) => (metered ? [peer] : []))),
)

export class Liveness {
  readonly #ports: Ports
  readonly #agreement: Agreement
  readonly #returned: (peer: PeerId) => void
  readonly #membership: Membership
  readonly #tasks: Tasks
  /** By the wall clock; of peers that do not answer. */
  readonly #silentSince = new Map<PeerId, number>()
  /** Undefined while the mesh is not quiet. */
  #places: readonly Place[] | undefined
  #meetsUntilMs = Infinity
  #needed: readonly PeerId[] = []
  #alsoKept: readonly PeerId[] = []
  /** What the transport was last told to keep. */
  #kept: { readonly chosen: Chosen | undefined; readonly key: string } | undefined
  #cutOffMs: number | undefined
  /** When the logs last called each of these asleep. */
  readonly #sleptMs = new Map<PeerId, number>()

  /** `returned`: a connected peer of a quiet mesh answers that was gone or unknown. */
  constructor(ports: Ports, agreement: Agreement, returned: (peer: PeerId) => void) {
    const { clock, dice, transport } = ports
    this.#ports = ports
    this.#agreement = agreement
    this.#returned = returned
    this.#tasks = new Tasks(clock)
    // Above the incarnations of earlier starts, so that this peer refutes old rumours about it.
    const incarnation = Math.floor(clock.wallMs() / 1_000)
    this.#membership = newMembership({ self: transport.self, incarnation, nowMs: clock.nowMs() }, dice)
    transport.serve(SWIM, {
      frame: (from, frame) => this.#feed({ kind: 'message', from, message: swimMessage.decode(frame) }),
    })
    transport.watch((peer, up, isUnused) => this.#feed({ kind: 'connection', peer, up, isUnused }))
  }

  start(): void {
    const { clock, transport } = this.#ports
    for (const peer of transport.connected()) this.#feed({ kind: 'connection', peer, up: true })
    this.#tasks.nowAndEvery(NEEDED_MS, () => this.#followMesh())
    let dueMs = clock.nowMs()
    this.#tasks.nowAndEvery(TICK_MS, () => {
      const nowMs = clock.nowMs()
      // A late tick means that the event loop was blocked, and that answers to probes may be late as well.
      if (nowMs - dueMs > TICK_MS) this.#feed({ kind: 'delay', ms: nowMs - dueMs })
      this.#feed({ kind: 'tick', nowMs })
      this.#keep(nowMs)
      dueMs = nowMs + periodicPauseMs(clock, TICK_MS)
    })
  }

  stop(): void {
    this.#tasks.stop()
  }

  admit(peers: ReadonlyMap<PeerId, unknown>): void {
    this.#feed({ kind: 'members', peers: [...peers.keys()] })
    for (const peer of this.#silentSince.keys()) if (!peers.has(peer)) this.#silentSince.delete(peer)
  }

  /** Stays connected to these, instead of those of the last call. */
  alsoKeep(peers: readonly PeerId[]): void {
    this.#alsoKept = peers
  }

  stateOf(peer: PeerId): Standing | 'asleep' {
    return this.isAsleep(peer) ? 'asleep' : (this.#memberOf(peer)?.state ?? 'unknown')
  }

  isAsleep(peer: PeerId): boolean {
    const { mesh, site } = this.#agreement
    if (!this.#isCalledAsleep(peer)) return this.#sleptMs.has(peer) && this.#memberOf(peer)?.state !== 'alive'
    // A group without a leader cannot record that the peer is back.
    return !(this.answers(peer) && (site.state.hosts[peer] ? site : mesh).isAdrift)
  }

  /** The admitted peers without those that are asleep: an answer of the whole mesh is complete with these. */
  awake(): PeerId[] {
    return Object.keys(this.#agreement.mesh.state.peers).filter((peer) => !this.isAsleep(peer))
  }

  /** Whether it is connected and alive, whatever the logs say of its sleep. */
  answers(peer: PeerId): boolean {
    const { transport } = this.#ports
    return (
      peer === transport.self ||
      (transport.path(peer) !== undefined && this.#memberOf(peer)?.state === 'alive')
    )
  }

  /** For how long it has certainly not answered, whatever the logs say of its sleep. */
  goneMs(peer: PeerId): number | undefined {
    const member = this.#memberOf(peer)
    if (member === undefined || member.state === 'alive' || member.state === 'suspect') return undefined
    const forMs = this.#ports.clock.nowMs() - member.sinceMs
    return member.state === 'unknown' && forMs < HEARING_MS ? undefined : forMs
  }

  /** The peers that do not answer, and since when by this host's wall clock. A suspect mostly turns out to be alive, and is not among them. */
  get silent(): ReadonlyMap<PeerId, number> {
    return this.#silentSince
  }

  /** A suspect peer counts as reachable. */
  reachability(peer: PeerId): Reachability {
    const member = this.#memberOf(peer)
    if (member === undefined) return { reachable: false, forMs: 0 }
    const { incarnation, state, sinceMs } = member
    return {
      reachable: (state === 'alive' || state === 'suspect') && !this.isAsleep(peer),
      forMs: this.#ports.clock.nowMs() - sinceMs,
      ...(isFar(this.#membership, peer) && { incarnation }),
    }
  }

  /** Whether a peer is at another site of a quiet mesh, and a request would reach it, if necessary after a dial. */
  isQuiet(peer: PeerId): boolean {
    const m = this.#membership
    const hasFailed = m.droppedMs.has(peer) && (dropped(m, peer) || chosenOf(m)?.standing.has(peer) === true)
    return isFar(m, peer) && this.stateOf(peer) === 'alive' && !hasFailed
  }

  /** Whether it is worth asking: it is connected, or would be on demand. */
  reaches(peer: PeerId): boolean {
    return this.#ports.transport.path(peer) === undefined ? this.isQuiet(peer) : !this.isAsleep(peer)
  }

  /** Those that a question to all peers goes to, the connected ones first. */
  reached(most = ON_DEMAND_PEERS_MAX): PeerId[] {
    const { connected, members } = this.#membership
    const others = members.roster.peers.values().filter((peer) => !connected.has(peer) && this.isQuiet(peer))
    return [...this.#ports.transport.connected().filter((peer) => !this.isAsleep(peer)), ...others.take(most)]
  }

  /** Lifeguard's local health: 0 while this peer's own probes can be trusted. */
  get health(): number {
    return this.#membership.health
  }

  get members(): Members {
    return this.#membership.members
  }

  get changes(): number {
    return this.#membership.changes
  }

  compared(): readonly PeerId[] {
    return chosenOf(this.#membership)?.compared ?? []
  }

  /** What another peer knows of some members. */
  learn(from: PeerId, packed: Uint8Array): void {
    this.#feed({ kind: 'message', from, message: { kind: 'gossip', news: [], packed } })
  }

  #memberOf(peer: PeerId): Member | undefined {
    const member = memberOf(this.#membership.members, peer)
    const sinceMs = this.#cutOffMs
    if (
      sinceMs === undefined ||
      (member?.state !== 'alive' && member?.state !== 'suspect') ||
      !isFar(this.#membership, peer)
    )
      return member
    return {
      ...member,
      sinceMs,
      state: this.#ports.clock.nowMs() - sinceMs < LOST_MS ? 'unreachable' : 'lost',
    }
  }

  #isCalledAsleep(peer: PeerId): boolean {
    const { mesh, site } = this.#agreement
    const resting = restingPeers(mesh.state.peers)
    if ((resting.size === 0 && site.state.sleep === undefined) || peer === this.#ports.transport.self)
      return false
    return site.state.hosts[peer] ? isAsleep(site.state, peer) : resting.get(peer)?.isAsleep === true
  }

  #isLeftAlone(peer: PeerId): boolean {
    return isFar(this.#membership, peer) && this.#isCalledAsleep(peer)
  }

  #followSleep(nowMs: number): void {
    const { mesh, site } = this.#agreement
    for (const peer of [...restingPeers(mesh.state.peers).keys(), ...Object.keys(site.state.sleep ?? {})])
      if (this.#isCalledAsleep(peer)) this.#sleptMs.set(peer, nowMs)
    for (const [peer, atMs] of this.#sleptMs) {
      if (nowMs - atMs > HEARING_MS || !this.isAsleep(peer) || sleepStateOf(site.state, peer) === 'missing')
        this.#sleptMs.delete(peer)
      this.#changed(peer)
    }
  }

  #followMesh(): void {
    const { clock, transport } = this.#ports
    const { level, state } = this.#agreement.mesh
    const places = level >= QUIET ? placesOf(state.peers) : undefined
    if (this.#places === undefined) this.#meetsUntilMs = clock.nowMs() + MEETING_MS
    if (places !== this.#places)
      this.#feed({
        kind: 'layout',
        layout: places && layoutOf(transport.self, withoutSleepers(places, state, transport.self)),
      })
    this.#places = places
    this.#needed = [...neededBy(transport.self, this.#agreement), ...this.#alsoKept]
    this.#followSleep(clock.nowMs())
  }

  #keep(nowMs: number): void {
    const chosen = chosenOf(this.#membership)
    const isMeeting = nowMs < this.#meetsUntilMs
    const key = `${isMeeting} ${this.#needed.join()}`
    if (this.#kept?.chosen === chosen && this.#kept?.key === key) return
    this.#kept = { chosen, key }
    this.#ports.transport.keep(
      chosen === undefined
        ? ALL_KEPT
        : {
            near: this.#membership.layout?.near ?? ALL_KEPT.near,
            metered: this.#spared(),
            standing: isMeeting
              ? undefined
              : new Set([...chosen.standing, ...this.#needed].filter((peer) => !this.#isLeftAlone(peer))),
          },
    )
    if ((chosen?.isCutOff === true) === (this.#cutOffMs !== undefined)) return
    this.#cutOffMs = chosen?.isCutOff === true ? nowMs : undefined
    for (const peer of this.members.roster.peers) this.#changed(peer)
  }

  /** The peers that should neither relay nor serve the DHT. */
  #spared(): ReadonlySet<PeerId> {
    const metered = meteredOf(this.#places ?? [])
    const resting = new Set(restingPeers(this.#agreement.mesh.state.peers).keys())
    resting.delete(this.#ports.transport.self)
    return resting.size === 0 ? metered : metered.union(resting)
  }

  #feed(event: Event): void {
    if (this.#tasks.isStopped) return
    for (const effect of step(this.#membership, event, this.#ports.dice)) {
      if (effect.kind === 'change') this.#changed(effect.peer)
      else if (effect.kind === 'returned') this.#returned(effect.peer)
      else {
        const { message, to } = effect
        if (this.#isLeftAlone(to) && message.kind !== 'ack') continue
        const dial = message.kind === 'ping' && isFar(this.#membership, to)
        this.#ports.transport.send(to, SWIM, swimMessage.encode(message), { dial })
      }
    }
  }

  #changed(peer: PeerId): void {
    const state = this.stateOf(peer)
    if (state === 'alive' || state === 'asleep') this.#silentSince.delete(peer)
    if (state !== 'unreachable' && state !== 'lost') return
    if (!this.#silentSince.has(peer)) this.#silentSince.set(peer, this.#ports.clock.wallMs())
    this.#agreement.forget(peer)
  }
}

/** The peers of its own site go on dialling a host that sleeps, and so see it return. */
function withoutSleepers(places: readonly Place[], { peers }: MeshState, self: PeerId): readonly Place[] {
  if (restingPeers(peers).size === 0) return places
  return places.filter(
    ({ peer, site }) => site === peers[self]?.site || peers[peer]?.sleep?.isAsleep !== true,
  )
}

/** Neither an election nor a guest that is held for its move may wait for a dial. */
function neededBy(self: PeerId, { mesh, site }: Agreement): PeerId[] {
  const voters = votersOf(mesh.status().configuration).map(peerOf)
  const moving = Object.values(mesh.state.moves).flatMap(({ host, source, state }) =>
    state === 'intended' && (host === self || source === self) ? [host, source] : [],
  )
  const needed = [
    ...(voters.includes(self) || moving.length > 0 ? voters : []),
    ...moving,
    site.state.witness ?? self,
  ]
  return needed.filter((peer) => peer !== self)
}
