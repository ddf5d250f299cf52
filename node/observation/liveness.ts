/**
 * Tracks which peers are alive, and chooses the peers to which this peer stays connected. It runs the state machine of
 * protocols/membership/.
 *
 * In a quiet mesh, a peer probes only a few peers of other sites. A site that is cut off shows all remote peers as
 * unreachable, but never gossips that about the unprobed peers: each would have to refute it whenever a site returns.
 *
 * The membership protocol knows nothing of sleep. A peer that the Raft logs record as asleep is shown as asleep, never
 * counts as silent, and is not chosen as a neighbour by other sites.
 */
import { type Clock, type Dice, periodicPauseMs } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { LOST_MS, MEETING_MS, ON_DEMAND_PEERS_MAX } from '../../protocols/limits.ts'
import type { Standing } from '../../protocols/membership/claim.ts'
import { type Member, memberOf, type Members } from '../../protocols/membership/members.ts'
import { type Event, step } from '../../protocols/membership/membership.ts'
import { message as swimMessage, PROTOCOL as SWIM } from '../../protocols/membership/messages.ts'
import { type Chosen, layoutOf, type NeighbourCandidate } from '../../protocols/membership/neighbours.ts'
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

/** The tick interval, which is the shortest period of the membership protocol. */
const TICK_MS = 250
/**
 * The interval at which the needed connections are recomputed, such as those of a new voter or of the host of a new
 * move.
 */
const NEEDED_MS = 1_000
/**
 * The time that the membership protocol gets to hear from a peer, after the log has recorded it as awake or after this
 * peer has started.
 */
const HEARING_MS = 20_000

type Ports = { readonly clock: Clock; readonly dice: Dice; readonly transport: Transport }

const placesOf = derived((peers: MeshState['peers']): readonly NeighbourCandidate[] =>
  allAdmitted(peers).map((each) => ({
    ...each,
    relayed: peers[each.peer]?.addresses.some((address) => address.includes('/p2p-circuit')) === true,
  })),
)
const meteredOf = derived(
  (places: readonly NeighbourCandidate[]) =>
    new Set(places.flatMap(({ metered, peer }) => (metered ? [peer] : []))),
)

export class Liveness {
  readonly #ports: Ports
  readonly #agreement: Agreement
  readonly #returned: (peer: PeerId) => void
  readonly #membership: Membership
  readonly #tasks: Tasks
  /** For each peer that does not answer, the wall time since which it has been silent. */
  readonly #silentSince = new Map<PeerId, number>()
  /**
   * The admitted peers from which the layout of connections is computed. Undefined until this peer has the
   * mesh's log.
   */
  #places: readonly NeighbourCandidate[] | undefined
  #meetsUntilMs = Infinity
  #needed: readonly PeerId[] = []
  #alsoKept: readonly PeerId[] = []
  /** The set of connections that the transport was last told to keep. */
  #kept: { readonly chosen: Chosen | undefined; readonly key: string } | undefined
  #cutOffMs: number | undefined
  /** For each sleeping peer, the last time at which the logs had it as asleep. */
  readonly #sleptMs = new Map<PeerId, number>()

  /**
   * `returned` is called when a connected peer answers after it was gone or unknown. This applies to a quiet mesh, in
   * which a peer probes only a few peers of other sites.
   */
  constructor(ports: Ports, agreement: Agreement, returned: (peer: PeerId) => void) {
    const { clock, dice, transport } = ports
    this.#ports = ports
    this.#agreement = agreement
    this.#returned = returned
    this.#tasks = new Tasks(clock)
    // The wall clock gives an incarnation above those of earlier starts, so this peer refutes old rumours about itself.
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

  /** Keeps connections to these additional peers. Each call replaces the list of the previous call. */
  alsoKeep(peers: readonly PeerId[]): void {
    this.#alsoKept = peers
  }

  stateOf(peer: PeerId): Standing | 'asleep' {
    return this.isAsleep(peer) ? 'asleep' : (this.#memberOf(peer)?.state ?? 'unknown')
  }

  isAsleep(peer: PeerId): boolean {
    const { mesh, site } = this.#agreement
    if (!this.#isCalledAsleep(peer)) return this.#sleptMs.has(peer) && this.#memberOf(peer)?.state !== 'alive'
    // A group without a leader cannot record that the peer is back, so there an answer proves that it is awake.
    return !(this.answers(peer) && (site.state.hosts[peer] ? site : mesh).isAdrift)
  }

  /** Returns the admitted peers that are not asleep. A query of the whole mesh is complete once these have answered. */
  awake(): PeerId[] {
    return Object.keys(this.#agreement.mesh.state.peers).filter((peer) => !this.isAsleep(peer))
  }

  /** Whether the peer is connected and alive, even if the logs record it as asleep. */
  answers(peer: PeerId): boolean {
    const { transport } = this.#ports
    return (
      peer === transport.self ||
      (transport.path(peer) !== undefined && this.#memberOf(peer)?.state === 'alive')
    )
  }

  /** Returns how long the peer has certainly not answered, even if the logs record it as asleep. */
  goneMs(peer: PeerId): number | undefined {
    const member = this.#memberOf(peer)
    if (member === undefined || member.state === 'alive' || member.state === 'suspect') return undefined
    const forMs = this.#ports.clock.nowMs() - member.sinceMs
    return member.state === 'unknown' && forMs < HEARING_MS ? undefined : forMs
  }

  /**
   * The peers that do not answer, each with the time since when, by this host's wall clock. Suspects are left out,
   * because most turn out to be alive.
   */
  get silent(): ReadonlyMap<PeerId, number> {
    return this.#silentSince
  }

  /** Returns whether the peer is reachable, and for how long its state has lasted. A suspect peer counts as reachable. */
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

  /**
   * Whether a peer is at another site of a quiet mesh (one that dials most remote peers only on demand), and a request
   * would reach it, if necessary after a dial.
   */
  isQuiet(peer: PeerId): boolean {
    const m = this.#membership
    const hasFailed = m.droppedMs.has(peer) && (dropped(m, peer) || chosenOf(m)?.standing.has(peer) === true)
    return isFar(m, peer) && this.stateOf(peer) === 'alive' && !hasFailed
  }

  /** Whether the peer is worth sending a request to: it is connected, or would be dialled on demand. */
  reaches(peer: PeerId): boolean {
    return this.#ports.transport.path(peer) === undefined ? this.isQuiet(peer) : !this.isAsleep(peer)
  }

  /** Returns the peers that a query of all peers goes to, the connected peers first. */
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

  /** Merges the states of some members as another peer knows them. */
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
    const { state } = this.#agreement.mesh
    const places = state.mesh === '' ? undefined : placesOf(state.peers)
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

  /** Returns the metered and sleeping peers, which should neither relay nor serve the DHT. */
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

/**
 * Leaves out the sleeping hosts of other sites. The peers of a sleeping host's own site keep dialling it, and so see it
 * return.
 */
function withoutSleepers(
  places: readonly NeighbourCandidate[],
  { peers }: MeshState,
  self: PeerId,
): readonly NeighbourCandidate[] {
  if (restingPeers(peers).size === 0) return places
  return places.filter(
    ({ peer, site }) => site === peers[self]?.site || peers[peer]?.sleep?.isAsleep !== true,
  )
}

/**
 * Returns the peers to which this peer must stay connected, because neither an election nor a guest that is paused for
 * its move may wait for a dial.
 */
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
