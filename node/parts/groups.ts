/**
 * The Raft groups on this peer: the mesh's and its site's, in which everything is agreed on, and copies of other sites' logs.
 * It also chooses the voters, asks peers of other sites to keep a copy, and sends the logs to peers that are not members.
 */
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { membersOf, votersOf } from '../../protocols/raft/configuration.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { Agreement } from '../agreement/agreement.ts'
import { BackupGenerations } from '../agreement/backup-generations.ts'
import { Leadership } from '../agreement/leadership.ts'
import { RivalGenerations } from '../agreement/rival-generations.ts'
import { SiteCopies } from '../agreement/site-copies.ts'
import { SiteCopyPlacement } from '../agreement/site-copy-placement.ts'
import { type Own, type VoterPlaces, VoterSelection } from '../agreement/voter-selection.ts'
import { Tasks } from '../base/tasks.ts'
import type { NodeConfig } from '../config/node-config.ts'
import type { Observation } from '../observation/observation.ts'
import type { Ports } from '../ports.ts'
import type { Group } from '../raft/group.ts'
import { LogFollowers } from '../raft/log-followers.ts'
import { describeDamage, describeHalt } from '../raft/open-log.ts'
import { outranks } from '../state/generations.ts'
import { type Admitted, admittedOf, allAdmitted } from '../state/mesh-index.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import { siteNamed } from '../state/mesh.ts'
import { uniqueName } from '../state/peer-names.ts'
import type { Network } from './network.ts'

type Dependencies = {
  readonly network: Pick<Network, 'knownPeers' | 'permissions' | 'rpc'>
  /** Made after the groups, whose state it publishes. */
  observation(): Pick<Observation, 'peerState' | 'reachability'>
}

type Events = {
  /** The agreed state of a group has changed. */
  changed(): void
  /** The mesh's has, by this command; by any number of them when it is undefined. */
  meshChanged(command: MeshCommand | undefined): void
  /** The log of this peer's site was quarantined, and another generation's takes its place. */
  siteLogReplaced(): void
}

/** States of membership in which a peer may well answer: a suspect that a group waits for does not. */
const ANSWERS: ReadonlySet<string> = new Set(['alive', 'unknown'])

/** A host that boots cut off from its groups is ready all the same, and runs its VMs. */
const READY_MS = 5_000

export class Groups {
  readonly agreement: Agreement
  readonly followers: LogFollowers
  readonly copies: SiteCopies
  readonly backups: BackupGenerations
  readonly #config: NodeConfig
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #events: Events
  readonly #own: Own
  readonly #leadership: Leadership
  readonly #rivals: RivalGenerations
  readonly #voters: VoterSelection
  readonly #copyPlacement: SiteCopyPlacement
  readonly #tasks: Tasks

  constructor(config: NodeConfig, ports: Ports, deps: Dependencies, events: Events) {
    this.#tasks = new Tasks(ports.clock)
    this.#config = config
    this.#ports = ports
    this.#deps = deps
    this.#events = events
    this.#own = { ...config.raft, power: () => ports.host.power() }
    this.#leadership = new Leadership({
      events: ports.events,
      nameOf: (peer) =>
        uniqueName(this.agreement.mesh.state, peer) ?? this.agreement.site.state.hosts[peer]?.name,
    })
    this.agreement = this.#openOwn()
    const { mesh, site } = this.agreement
    this.followers = this.#followLogs()
    this.#noteDamage(mesh)
    this.#noteDamage(site)
    this.copies = this.#openCopies()
    this.backups = new BackupGenerations([mesh, site], {
      transport: ports.transport,
      rpc: deps.network.rpc,
    })
    this.#rivals = new RivalGenerations(this.agreement, ports)
    this.#voters = this.#selectVoters()
    this.#copyPlacement = this.#placeCopies()
  }

  start(): void {
    this.agreement.start()
    this.followers.start()
    this.copies.start()
  }

  /** Takes part in choosing members, once membership can tell which peers are reachable. */
  startSelection(): void {
    this.#voters.start()
    this.#copyPlacement.start()
  }

  /** `done` once both groups have a leader, or READY_MS later; never after `stop`. */
  whenLed(done: () => void): void {
    const { mesh, site } = this.agreement
    this.#tasks.until(
      READY_MS,
      () => mesh.leader !== '' && site.leader !== '',
      () => done(),
    )
  }

  /** Hands over what this peer leads and votes in, as far as other peers can take it. */
  handOver(done: () => void): void {
    this.#voters.handOver(done)
  }

  stop(): void {
    this.#tasks.stop()
    this.followers.stop()
    this.#voters.stop()
    this.#copyPlacement.stop()
    this.copies.stop()
    this.agreement.stop()
  }

  meshVoters(): VoterPlaces {
    return this.#voters.places(this.agreement.mesh.name)
  }

  reportLeaders(): void {
    const { mesh, site } = this.agreement
    for (const group of [mesh, site]) {
      const { term, configuration } = group.status()
      const { name, role, leader } = group
      const led = { group: name, role, leader, term, voters: votersOf(configuration).length }
      this.#leadership.update(led, this.#ports.clock.nowMs())
    }
  }

  /** After a recovery: which generation of each log stands. */
  updateGenerations(): void {
    const { site } = this.agreement
    this.#rivals.lookAtMesh()
    this.backups.look()
    if (this.backups.isSettled(site.name)) this.#rivals.look(site, this.#config.identity.site)
    for (const copy of this.copies.all()) this.#rivals.look(copy, this.siteOf(copy.name) ?? '')
  }

  /** The site whose group it is; undefined for the mesh's, and for one that is not known. */
  siteOf(group: string): string | undefined {
    const { mesh, siteGroup } = this.agreement
    if (group === siteGroup) return this.#config.identity.site
    return siteNamed(mesh.state, group.slice('site/'.length))?.id
  }

  /** Every peer is of the mesh's group, a site's peers are of that site's. */
  #isOfGroup(group: string, peer: PeerId): boolean {
    const { mesh } = this.agreement
    if (group === mesh.name) return true
    const site = this.siteOf(group)
    return site !== undefined && mesh.state.peers[peer]?.site === site
  }

  #openOwn(): Agreement {
    const { permissions } = this.#deps.network
    return new Agreement(this.#config.identity, this.#ports, {
      changed: () => this.#events.changed(),
      agreed: (command) => this.#events.meshChanged(command),
      isReachable: (peer) =>
        this.#ports.transport.connected().includes(peer) &&
        ANSWERS.has(this.#deps.observation().peerState(peer)),
      quarantined: (group) => {
        this.#noteDamage(group)
        if (group.name === this.agreement.siteGroup) this.#events.siteLogReplaced()
      },
      halted: (group) => this.#noteHalt(group),
      writabilityChanged: (group, unwritable) => this.#reportWrites(group, unwritable),
      moved: (group) => this.followers.moved(group),
      maySend: (group) => this.backups.isSettled(group),
      followedMs: (group) => this.followers.followed(group).ageMs,
      knownOutside: (group) => this.#voters.knownOutside(group),
      mayVote: (from, group) => permissions.mayVote(from, group),
      refuses: (...proposal) => permissions.proposal(...proposal),
    })
  }

  #followLogs(): LogFollowers {
    const { mesh, site } = this.agreement
    const knowledge: ConstructorParameters<typeof LogFollowers>[2] = {
      peers: (group) => this.#sourcesOf(group),
      isWide: (group) => group === mesh.name,
      mayFollow: (group, peer) => {
        const own = group === mesh.name ? mesh : site
        return (
          this.backups.isSettled(group) &&
          this.#deps.network.permissions.mayFollow(peer, this.copies.get(group) ?? own)
        )
      },
      speaksFor: (group) => group === site.name && site.role === 'leader' && this.backups.isSettled(group),
    }
    return new LogFollowers(this.#config.identity.mesh, [mesh, site], knowledge, this.#ports)
  }

  /** Peers that may have a group's log, each with whether it is near. */
  #sourcesOf(group: string): (readonly [PeerId, boolean])[] {
    const { knownPeers } = this.#deps.network
    const copy = this.copies.get(group)
    if (copy === undefined) return this.#sourcesOfOwn(group).map((id) => [id, this.#isNear(id)])
    // Of a site that is lost, another keeper of its log may have more than this peer.
    const { copies = [] } = copy.state
    const members = membersOf(copy.status().configuration).map(peerOf)
    const sources = new Set([...copies, ...members, ...this.#peersOf(group).map(({ peer }) => peer)])
    return [...sources].filter((id) => knownPeers.has(id)).map((id) => [id, true])
  }

  /** Peers of this site, members, and for the mesh's group all that are connected: not each of the thousands of a mesh. */
  #sourcesOfOwn(group: string): PeerId[] {
    const { mesh, site } = this.agreement
    const { knownPeers } = this.#deps.network
    const near = admittedOf(mesh.state.peers, this.#config.identity.site).map(({ peer }) => peer)
    const members = membersOf((group === mesh.name ? mesh : site).status().configuration).map(peerOf)
    const connected = group === mesh.name ? this.#ports.transport.connected() : []
    return [...new Set([...near, ...members, ...connected])].filter((peer) => knownPeers.has(peer))
  }

  #openCopies(): SiteCopies {
    return new SiteCopies(this.#config.identity, this.#ports, () => ({
      agreement: this.agreement,
      own: this.#own,
      outranks: (group, heard, own) =>
        outranks(this.agreement.mesh.state.generations?.[this.siteOf(group) ?? ''], heard, own),
      isOfGroup: (group, peer) => this.#isOfGroup(group, peer),
      following: this.followers,
      opened: (group) => {
        this.#voters.add('site', group)
        this.#noteDamage(group)
      },
      dropped: (group) => this.#voters.drop(group),
    }))
  }

  #selectVoters(): VoterSelection {
    const { mesh, site } = this.agreement
    return new VoterSelection(
      [
        ['mesh', mesh],
        ['site', site],
      ],
      this.#own,
      {
        peersOf: (group) => (this.backups.isSettled(group) ? this.#peersOf(group) : []),
        isNoneOf: (group, peer) => {
          const { peers, removed = {} } = mesh.state
          return removed[peer] !== undefined || (peers[peer] !== undefined && !this.#isOfGroup(group, peer))
        },
        reachability: (peer) => this.#deps.observation().reachability(peer),
      },
      this.#ports,
    )
  }

  #placeCopies(): SiteCopyPlacement {
    return new SiteCopyPlacement(
      this.agreement.site,
      {
        site: this.#config.identity.site,
        peers: () => this.agreement.mesh.state.peers,
        reachability: (peer) => this.#deps.observation().reachability(peer),
        uplink: this.#own.uplink,
        propose: (command, done) => this.agreement.proposeSite(command, done),
      },
      this.#ports,
    )
  }

  #isNear(peer: PeerId): boolean {
    return this.agreement.mesh.state.peers[peer]?.site === this.#config.identity.site
  }

  #peersOf(group: string): readonly Admitted[] {
    const { name, state } = this.agreement.mesh
    return group === name ? allAdmitted(state.peers) : admittedOf(state.peers, this.siteOf(group) ?? '')
  }

  #noteDamage({ name, opened }: Pick<Group<unknown, never>, 'name' | 'opened'>): void {
    const text = describeDamage(name, opened)
    if (text !== undefined) this.#ports.events.record('log-damaged', { group: name, text })
  }

  #noteHalt({ name, halted }: Pick<Group<unknown, never>, 'name' | 'halted'>): void {
    if (halted === undefined) return
    this.#ports.events.record('log-halted', { group: name, text: describeHalt(name, halted) })
  }

  #reportWrites(group: string, unwritable: Failure | undefined): void {
    const { events } = this.#ports
    if (unwritable === undefined) events.record('log-writable', { group })
    else events.record('log-unwritable', { group, why: describeFailure(unwritable) })
  }
}
