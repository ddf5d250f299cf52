/**
 * The Raft groups of this peer by name: the mesh's, its own site's, and copies of other sites' (site-copies.ts).
 * Messages and requests of other peers go to the group that they name, once the permissions allow it.
 */
import { encodeAnswer } from '../../../protocols/ask/answers.ts'
import { PROPOSE, proposal } from '../../../protocols/ask/messages.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { outcomeToJson } from '../../../protocols/failure.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { HEARTBEAT_TICKS, REQUEST_MS, TICK_MS } from '../../../protocols/limits.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { type Asked, envelopeCommand, type Machine } from '../../../protocols/raft/envelope.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { PROTOCOL as RAFT } from '../../../protocols/raft/messages.ts'
import { clearOps } from '../../../storage/raft-salvage.ts'
import type { Identity } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import type { Group } from '../raft/group.ts'
import {
  type AnyGroup,
  ManagedGroup,
  type ManagedPorts,
  type ManagedTerms,
  type Dependencies,
} from '../raft/managed-group.ts'
import { recoveredState } from '../raft/open-log.ts'
import { meshCommandAt, siteCommandAt } from '../../state/below-baseline.ts'
import { outranks } from '../../state/generations.ts'
import { MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'
import { MESH, meshCommand, type MeshCommand } from '../../state/mesh-machine.ts'
import { SITE, siteCommand, type SiteCommand } from '../../state/site-machine.ts'
import type { MeshState } from '../../state/mesh.ts'
import type { Recovering } from '../../state/recovery.ts'
import type { Patience } from '../../base/patience.ts'
import { Tasks } from '../../base/tasks.ts'
import type { SiteState } from '../../state/site.ts'
import { mendMesh, mendSite } from './repair-from-grants.ts'
import { uniqueName } from '../../state/peer-names.ts'
import { accepted, decode, type Headers } from '../../../protocols/raft/short-heartbeats.ts'

/** How often leaders adapt their timing to their links, and other members check how long they have had no leader. */
const UPDATE_MS = 500
/**
 * How often a recovered group's leader announces its generation: one small message to each connected peer that has not
 * answered it.
 */
const ANNOUNCE_MS = 5_000

export type SiteGroup = ManagedGroup<SiteState, SiteCommand>

/** The parts of a group that the permission checks for other peers need. */
export type Proposed = Pick<Group<unknown, never>, 'name' | 'state' | 'status' | 'isMember' | 'ownerOf'>

type Events = Omit<Dependencies, 'headers' | 'nameOf' | 'leaderChanged'> & {
  readonly patience: Patience
  /** `raft.levelMax` of the configuration. */
  readonly levelMax?: number | undefined
  /** Called when the state, the role or the leader changes in the mesh's group or in this site's group. */
  changed(): void
  /** Called when `command` has changed the mesh's state. If `command` is undefined, anything may have changed. */
  agreed(command: MeshCommand | undefined): void
  /** Whether a peer may send Raft messages of a group. */
  mayVote(from: PeerId, group: Proposed, generation: number): boolean
  /**
   * Returns why another peer's request is refused, if it is. `passedOn` means that `from` has forwarded the request for
   * another peer.
   * @throws GodwitError if the request cannot be decoded
   */
  refuses(from: PeerId, asked: Asked, passedOn: boolean, group: Proposed): Failure | undefined
  /**
   * Returns why this peer may not propose the command. It checks itself, because no other peer checks a leader's own
   * proposals.
   */
  refusesOwn(command: MeshCommand, isDryRun?: boolean): Failure | undefined
}

export class Agreement {
  readonly mesh: ManagedGroup<MeshState, MeshCommand>
  readonly site: SiteGroup
  readonly siteGroup: string
  readonly #identity: Identity
  readonly #ports: ManagedPorts
  /** The groups whose records were deleted since the store was opened. */
  readonly #deleted = new Set<string>()
  readonly #events: Events
  readonly #groups = new Map<string, AnyGroup>()
  readonly #headers: Headers = new Map()
  readonly #tasks: Tasks

  constructor(identity: Identity, ports: ManagedPorts, events: Events) {
    this.#identity = identity
    this.#ports = ports
    this.#events = events
    this.#tasks = new Tasks(ports.clock)
    this.siteGroup = siteGroupOf(identity)
    const { store, transport } = ports
    const { peer, site } = identity
    this.mesh = this.open(
      MESH_GROUP,
      MESH,
      { mend: (state, generation) => mendMesh(store, peer, state, generation), belowBaseline: meshCommandAt },
      (command) => {
        events.agreed(command)
        events.changed()
      },
    )
    this.site = this.open(
      this.siteGroup,
      SITE,
      {
        mend: (...rest) =>
          mendSite(store, { peer, site, mesh: recoveredState(store, MESH_GROUP, MESH) }, ...rest),
        outranks: (heard, own) => outranks(this.mesh.state.generations?.[site], heard, own),
        belowBaseline: siteCommandAt,
      },
      () => events.changed(),
    )
    transport.serve(RAFT, { frame: (from, frame) => this.#hear(from, frame) })
    transport.serve(PROPOSE, { request: (from, frame, reply) => this.#serve(from, frame, reply) })
    transport.watch((to, up) => {
      this.#headers.delete(to)
      for (const group of this.#groups.values()) {
        if (up) group.connected(to)
        else group.unreachable(to)
      }
    })
  }

  /** Creates a group and registers it for incoming messages. The peer takes part in the group once the group is started. */
  open<State extends Recovering, Command>(
    name: string,
    machine: Machine<State, Command>,
    terms: Pick<ManagedTerms<State, Command>, 'belowBaseline' | 'mend' | 'outranks'>,
    changed: (command: Command | undefined) => void,
  ): ManagedGroup<State, Command> {
    const { mesh: cluster, peer } = this.#identity
    const deps: Dependencies = {
      ...this.#events,
      headers: this.#headers,
      nameOf: (of) => this.#nameOf(of),
      leaderChanged: (group) => this.#leaderChanged(group),
    }
    // `recovered` still returns the records of a deleted group, which would bring its old log back.
    const blank: Store = { recovered: () => [], write: (...batch) => this.#ports.store.write(...batch) }
    const group = new ManagedGroup(
      { name, cluster, peer, levelMax: this.#events.levelMax, ...terms },
      machine,
      this.#deleted.has(name) ? { ...this.#ports, store: blank } : this.#ports,
      deps,
      changed,
    )
    this.#groups.set(name, group)
    return group
  }

  /** Stops a group, and deletes its records. */
  delete(name: string): void {
    this.#groups.get(name)?.stop()
    this.#groups.delete(name)
    this.#deleted.add(name)
    this.#ports.store.write(clearOps(name), false, () => {})
  }

  start(): void {
    this.mesh.start()
    this.site.start()
    this.#tasks.nowAndEvery(UPDATE_MS, () => {
      for (const group of this.#groups.values()) group.update()
    })
    this.#tasks.every(ANNOUNCE_MS, () => {
      for (const group of this.#groups.values()) group.announceGeneration()
    })
  }

  /** Reads the Raft logs of the mesh and of this site without taking part in their groups. */
  load(): void {
    this.mesh.load()
    this.site.load()
  }

  stop(): void {
    this.#tasks.stop()
    for (const group of this.#groups.values()) group.stop()
  }

  /** Tells the groups that membership has lost a peer, so that groups led by that peer may elect another leader at once. */
  forget(peer: PeerId): void {
    for (const group of this.#groups.values()) group.forget(peer)
  }

  proposeMesh(command: MeshCommand, done: Done<unknown>): void {
    const refused = this.#events.refusesOwn(command)
    if (refused !== undefined) return done(failed(refused))
    this.mesh.propose(meshCommand.encode(command), done)
  }

  /** Returns the answer that `proposeMesh` would give now, and changes nothing. */
  rehearseMesh(command: MeshCommand): Outcome<unknown> {
    const refused = this.#events.refusesOwn(command, true)
    return refused === undefined ? this.mesh.rehearse(command) : failed(refused)
  }

  proposeSite(command: SiteCommand, done: Done<unknown>): void {
    this.site.propose(siteCommand.encode(command), done)
  }

  /**
   * Makes a failure more useful to an operator. Peer ids become names. NO_LEADER and OUTCOME_UNKNOWN become NO_QUORUM
   * with the missing voters, if too few voters are left. DISK_FULL for a forwarded request names this peer. Other
   * failures are returned unchanged.
   */
  explained(failure: Failure, isForwarded = false): Failure {
    if (
      isForwarded &&
      failure.code === 'DISK_FULL' &&
      failure.vm === undefined &&
      !failure.path.includes(':')
    )
      return { ...failure, path: `${this.#nameOf(this.#identity.peer)}:${failure.path}` }
    if (failure.code === 'PEER_UNREACHABLE' || failure.code === 'PEER_BUSY') {
      const name = uniqueName(this.mesh.state, failure.peer) ?? this.site.state.hosts[failure.peer]?.name
      return name === undefined ? failure : { ...failure, peer: name }
    }
    const named = (peer: PeerId): string => uniqueName(this.mesh.state, peer) ?? peer
    if (failure.code === 'NOT_LEADER') return { ...failure, leader: named(failure.leader) }
    if (failure.code === 'MOVE_TAKEN') return { ...failure, by: named(failure.by) }
    if (failure.code === 'FEATURE_OFF') return { ...failure, lacking: failure.lacking.map(named) }
    const pending = failure.code === 'OUTCOME_UNKNOWN'
    if (!pending && failure.code !== 'NO_LEADER') return failure
    const group = [this.mesh, this.site].find(({ name }) => name === failure.group)
    const missing = group?.contact.missing() ?? []
    if (group === undefined || missing.length === 0) return failure
    return {
      code: 'NO_QUORUM',
      group: group.name,
      voters: votersOf(group.status().configuration).length,
      missing: missing.map((peer) => this.#nameOf(peer)).toSorted(),
      afterMs: Math.round(group.freshness().ageMs),
      pending,
    }
  }

  #nameOf(peer: PeerId): string {
    return uniqueName(this.mesh.state, peer) ?? peer.slice(-8)
  }

  #hear(from: PeerId, frame: Uint8Array): void {
    const message = decode(this.#headers, from, frame)
    if (message === undefined) return
    if (peerOf(message.from) !== from)
      return this.#ports.transport.blame(from, `a raft message in the name of ${message.from}`)
    const group = this.#groups.get(message.group)
    if (group === undefined || !this.#events.mayVote(from, group, message.generation)) return
    accepted(this.#headers, from, message)
    if (message.kind === 'MsgHeartbeat') {
      const ticks = message.restTicks ?? group.timing?.heartbeatTicks ?? HEARTBEAT_TICKS
      this.#events.patience.noteHeartbeat(from, ticks * TICK_MS)
    }
    group.hear(message)
  }

  #serve(from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>): void {
    const { group: name, command, hops } = proposal.decode(frame)
    const asked = envelopeCommand.decode(command)
    const group = this.#groups.get(name)
    if (group === undefined) return reply(failed({ code: 'NOT_FOUND', what: 'group', name }))
    // A command that no state machine can read must not enter a log: every member would have to apply it.
    const refused = this.#events.refuses(from, asked, hops > 1, group)
    if (refused !== undefined) return reply(failed(refused))
    group.request(asked, { timeoutMs: REQUEST_MS, hops }, (outcome) =>
      reply(outcome.ok ? encodeAnswer(outcomeToJson(outcome.value)) : outcome),
    )
  }

  #leaderChanged(group: string): void {
    if (group === MESH_GROUP) this.#found()
    if (group === MESH_GROUP || group === this.siteGroup) this.#events.changed()
  }

  /**
   * Proposes the first entry of a new mesh. If there are several founders, only the leader proposes. All founders would
   * propose the same entry.
   */
  #found(): void {
    if (!this.#identity.founds || this.mesh.role !== 'leader' || this.mesh.state.mesh !== '') return
    const { mesh, peer, peerName, site, siteName } = this.#identity
    const alone = { peer, peerName, addresses: this.#ports.transport.addresses().slice(0, 16) }
    const [first = alone, ...others] = this.#identity.founders ?? []
    this.proposeMesh(
      { kind: 'found', mesh, ...first, site, siteName, ...(others.length > 0 && { others }) },
      // The proposal is retried, because it can time out on a slow disk, and a single voter has no later change of
      // leader that would trigger it again.
      ({ ok }) => ok || this.#tasks.after(UPDATE_MS, () => this.#found()),
    )
  }
}
