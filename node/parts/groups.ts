/**
 * Sets up the Raft groups on this peer: the mesh's group, its own site's group, and the copies of other sites' logs. It
 * also chooses the voters, asks peers of other sites to keep a log copy, and sends the logs to peers that are not
 * members.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { BASELINE_SILENCE_MS } from '../../protocols/limits.ts'
import { membersOf, votersOf } from '../../protocols/raft/configuration.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { Agreement, type Proposed } from '../cluster/agreement/agreement.ts'
import { BackupGenerations } from '../cluster/agreement/backup-generations.ts'
import { Leadership } from '../cluster/agreement/leadership.ts'
import { RivalGenerations } from '../cluster/agreement/rival-generations.ts'
import { SiteCopies } from '../cluster/agreement/site-copies.ts'
import { SiteCopyPlacement, PLACE_COPIES_MS } from '../cluster/agreement/site-copy-placement.ts'
import { type Own, VoterSelection } from '../cluster/agreement/voter-selection.ts'
import { Tasks } from '../base/tasks.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { Observation } from '../observation/observation.ts'
import type { Ports } from '../ports.ts'
import { LogFollowers } from '../cluster/raft/log-followers.ts'
import { outranks } from '../state/generations.ts'
import {
  type Admitted,
  admittedById,
  admittedBySite,
  admittedOf,
  allAdmitted,
  restingPeers,
} from '../state/mesh-index.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import { siteOfGroup } from '../state/mesh.ts'
import { standbyOf } from '../state/pair-status.ts'
import { uniqueName } from '../state/peer-names.ts'
import { isWitness, type SiteState } from '../state/site.ts'
import type { Network } from './network.ts'
import type { Knowledge } from '../cluster/agreement/candidate-survey.ts'
import { BASELINE_LEVEL } from '../../protocols/features.ts'
import { hasLimitedSites, isTrusted } from '../state/access/site-rights.ts'
import { isResting } from '../state/sleep.ts'
import { hostFleetOf } from '../state/fleets/mesh-fleets.ts'

type Dependencies = {
  readonly network: Pick<Network, 'authority' | 'border' | 'knownPeers' | 'patience' | 'permissions' | 'rpc'>
  /**
   * Returns the component that tracks liveness and digests. It is a getter because that component is created after the
   * groups, whose state it publishes.
   */
  observation(): Pick<Observation, 'digest' | 'liveness'>
  /** Called when the committed state of a group has changed. */
  changed(): void
  /** Called when a command has changed the mesh's state. `undefined` stands for any number of commands. */
  meshChanged(command: MeshCommand | undefined): void
  /** Called when the log of this peer's site was quarantined, and the log of another generation takes its place. */
  siteLogReplaced(): void
}

/** The SWIM states in which a peer is likely to answer. A suspect peer that a group is waiting for is unlikely to. */
const ANSWERS: ReadonlySet<string> = new Set(['alive', 'unknown'])

/**
 * The longest wait for leaders at the start. A host that boots while cut off from its groups still becomes ready, and
 * runs its VMs.
 */
const READY_MS = 5_000

export class Groups {
  readonly agreement: Agreement
  readonly followers: LogFollowers
  readonly copies: SiteCopies
  readonly backups: BackupGenerations
  readonly voters: VoterSelection
  readonly #config: NodeConfig
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #own: Own
  readonly #leadership: Leadership
  readonly #rivals: RivalGenerations
  readonly #copyPlacement: SiteCopyPlacement
  readonly #tasks: Tasks

  constructor(config: NodeConfig, ports: Ports, deps: Dependencies) {
    this.#tasks = new Tasks(ports.clock)
    this.#config = config
    this.#ports = ports
    this.#deps = deps
    this.#own = { ...config.raft, power: () => ports.host.power() }
    this.#leadership = new Leadership({
      events: ports.events,
      nameOf: (peer) =>
        uniqueName(this.agreement.mesh.state, peer) ?? this.agreement.site.state.hosts[peer]?.name,
    })
    this.agreement = this.#openOwn()
    const { mesh, site } = this.agreement
    this.followers = this.#followLogs()
    this.voters = this.#selectVoters()
    this.copies = this.#openCopies()
    this.backups = new BackupGenerations([mesh, site], { ...ports, rpc: deps.network.rpc })
    this.#rivals = new RivalGenerations(this.agreement, ports.events, ports.clock)
    this.voters.add('mesh', mesh)
    this.voters.add('site', site)
    this.#copyPlacement = new SiteCopyPlacement(this.agreement, config, this.#reachability, ports)
  }

  start(): void {
    this.agreement.start()
    this.followers.start()
    this.copies.start()
  }

  /** Starts choosing voters and the holders of log copies. Call it once SWIM can tell which peers are reachable. */
  startSelection(): void {
    this.voters.start()
    this.#tasks.nowAndEvery(PLACE_COPIES_MS, () => this.#copyPlacement.update())
  }

  /**
   * Calls `done` once the mesh's and the site's Raft groups both have a leader, or after READY_MS, but never after
   * `stop`.
   */
  whenLed(done: () => void): void {
    const { mesh, site } = this.agreement
    this.#tasks.until(
      READY_MS,
      () => mesh.leader !== '' && site.leader !== '',
      () => done(),
    )
  }

  stop(): void {
    this.#tasks.stop()
    this.followers.stop()
    this.voters.stop()
    this.copies.stop()
    this.agreement.stop()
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

  /** Decides which generation of each log prevails after a recovery. */
  updateGenerations(): void {
    const { site } = this.agreement
    this.#rivals.lookAtMesh()
    this.backups.look()
    if (this.backups.isSettled(site.name)) this.#rivals.look(site, this.#config.identity.site)
    for (const copy of this.copies.all()) this.#rivals.look(copy, this.siteOf(copy.name) ?? '')
  }

  /** Returns the site that a group belongs to, or undefined for the mesh's group and for an unknown group. */
  siteOf(group: string): string | undefined {
    const { mesh, siteGroup } = this.agreement
    return group === siteGroup ? this.#config.identity.site : siteOfGroup(mesh.state, group)
  }

  /**
   * Whether a peer belongs to a group. Every peer belongs to the mesh's group, and a site's peers belong to that site's
   * group.
   */
  #isOfGroup(group: string, peer: PeerId): boolean {
    const { mesh } = this.agreement
    if (group === mesh.name) return true
    const site = this.siteOf(group)
    return site !== undefined && mesh.state.peers[peer]?.site === site
  }

  /** Whether a peer may not vote in the group. A peer of a limited site votes only in its own site's group. */
  #isOutsider(group: string, peer: PeerId): boolean {
    const { name, state } = this.agreement.mesh
    if (state.peers[peer] === undefined) return false
    if (group === name) return !isTrusted(state, peer)
    return (
      !this.#isOfGroup(group, peer) && (this.#stateOf(group)?.witness !== peer || !isTrusted(state, peer))
    )
  }

  #isDisowned(group: string, peer: PeerId): boolean {
    return group === this.agreement.siteGroup && this.#deps.network.border.disowns(peer)
  }

  #openOwn(): Agreement {
    const { authority, patience, permissions } = this.#deps.network
    return new Agreement(this.#config.identity, this.#ports, {
      patience,
      levelMax: Math.min(this.#config.raft.levelMax ?? Infinity, this.#ports.upgrades?.heldLevel ?? Infinity),
      changed: () => this.#deps.changed(),
      agreed: (command) => this.#deps.meshChanged(command),
      isReachable: (peer) =>
        this.#deps.observation().liveness.reaches(peer) &&
        ANSWERS.has(this.#deps.observation().liveness.stateOf(peer)),
      quarantined: (group) => {
        if (group === this.agreement.siteGroup) this.#deps.siteLogReplaced()
      },
      moved: (group) => this.followers.moved(group),
      maySend: (group) => this.backups.isSettled(group),
      followedMs: (group) => this.followers.followed(group).ageMs,
      failover: (group) => {
        const state = this.#stateOf(group)
        return (
          state && { remoteWitness: state.witness, hasPairs: () => Object.values(state.vms).some(standbyOf) }
        )
      },
      mayRest: (group) => {
        const { name, state } = this.agreement.mesh
        return group === name && admittedBySite(state.peers).size > 1
      },
      knownOutside: (group, unanswered) => {
        const isMesh = group === this.agreement.mesh.name
        const others = isMesh ? [...this.#levelsOfSleepers(), ...this.#levelsOfSites()] : []
        return Math.min(this.voters.knownOutside(group, unanswered), ...others)
      },
      surveyedLevel: (group, peer) => this.voters.surveyedLevel(group, peer),
      mayVote: (from, group, generation) => {
        const { mesh } = this.agreement
        if (group.name !== mesh.name) return permissions.mayVote(from, group)
        // A peer whose site was limited to its own log a moment ago may still vote in the mesh's group while it is a
        // member, because it has yet to hand its vote over.
        if (generation === mesh.generation) return authority.trusts(from) || mesh.isMember(from)
        return authority.accepts(from, generation)
      },
      refuses: (...proposal) => permissions.proposal(...proposal),
      refusesOwn: (command, isDryRun) =>
        this.#deps.network.border.refusesCommand(this.#config.identity.peer, command, isDryRun),
    })
  }

  /**
   * Returns the feature level of each sleeping host. The mesh's level waits for them, because they would otherwise halt
   * on waking. In its site's group such a host is a learner, and so holds the level back itself.
   */
  #levelsOfSleepers(): number[] {
    return [...restingPeers(this.agreement.mesh.state.peers)].map(([peer, { level }]) =>
      this.#isLongSilent(peer) ? Math.max(level, BASELINE_LEVEL) : level,
    )
  }

  /**
   * Returns each site's feature level if the mesh has a fleet of hosts. Raising the mesh's level then waits even for
   * sites that are cut off, because a peer that halts at an unknown level could not read the fleet's next revision.
   * Only the baseline does not wait for them, nor for an upgraded site that lacks the quorum to raise its own level.
   */
  #levelsOfSites(): number[] {
    const { state } = this.agreement.mesh
    const fleet = hostFleetOf(state)
    if (fleet === undefined) return []
    return [...admittedBySite(state.peers)].map(([site, peers]) => {
      const { fleets, level: known = 0 } = this.#deps.observation().digest(site)?.digest ?? {}
      const level = fleets?.find(({ name }) => name === fleet.name)?.level ?? known
      const isPassedOver = known >= BASELINE_LEVEL || peers.every(({ peer }) => this.#isLongSilent(peer))
      return isPassedOver ? Math.max(level, BASELINE_LEVEL) : level
    })
  }

  #isLongSilent(peer: PeerId): boolean {
    const { forMs, reachable } = this.#reachability(peer)
    return !reachable && forMs >= BASELINE_SILENCE_MS
  }

  #followLogs(): LogFollowers {
    const { mesh, site } = this.agreement
    const knowledge: ConstructorParameters<typeof LogFollowers>[2] = {
      peers: (group) => this.#sourcesOf(group),
      isQuiet: (peer) => this.#deps.observation().liveness.isQuiet(peer),
      mayFollow: (group, peer) =>
        this.backups.isSettled(group) && this.#deps.network.permissions.mayFollow(peer, this.#logOf(group)),
      accepts: (group, ...offered) => group !== mesh.name || this.#deps.network.authority.accepts(...offered),
      speaksFor: (group) => group === site.name && site.role === 'leader' && this.backups.isSettled(group),
    }
    return new LogFollowers(this.#config.identity.mesh, [mesh, site], knowledge, this.#ports)
  }

  /** Returns the peers that may have a group's log, each with whether it is a preferred source. */
  #sourcesOf(group: string): (readonly [PeerId, boolean])[] {
    const { mesh } = this.agreement
    const { site } = this.#config.identity
    const copy = this.copies.get(group)
    const members = membersOf(this.#logOf(group).status().configuration).map(peerOf)
    const near = admittedOf(mesh.state.peers, copy ? (this.siteOf(group) ?? '') : site).map(
      ({ peer }) => peer,
    )
    // If a site is lost, another holder of its log copy may have more entries than this peer. A mesh may have thousands
    // of peers, so its log is also fetched from other peers only if they are connected and not metered.
    const sources = copy
      ? [...(copy.state.copies ?? []), ...members, ...near]
      : [
          ...near,
          ...members,
          ...(group === mesh.name
            ? this.#ports.transport
                .connected()
                .filter((peer) => admittedById(mesh.state.peers).get(peer)?.metered !== true)
            : this.#copiesOfOwnLog()),
        ]
    return [...new Set(sources)]
      .filter(
        (id) =>
          this.#deps.network.knownPeers.has(id) && (members.includes(id) || !this.#isDisowned(group, id)),
      )
      .filter((id) => group !== mesh.name || this.#deps.network.authority.trusts(id))
      .map((id) => [id, copy !== undefined || mesh.state.peers[id]?.site === site])
  }

  /**
   * Returns the peers at other sites with a copy of this site's log, while the site has lost its majority. A host that
   * was off catches up from them, so that a recovery on that host loses nothing that they have.
   */
  #copiesOfOwnLog(): PeerId[] {
    const { mesh, site } = this.agreement
    if (this.#deps.network.border.isClosed || site.contact.missing().length === 0) return []
    return (site.state.copies ?? []).filter((peer) => isTrusted(mesh.state, peer))
  }

  #logOf(group: string): Proposed {
    const { mesh, site } = this.agreement
    return this.copies.get(group) ?? (group === mesh.name ? mesh : site)
  }

  /** Returns the state of a site's group, or undefined for the mesh's group. */
  #stateOf(group: string): SiteState | undefined {
    const { site } = this.agreement
    return (group === site.name ? site : this.copies.get(group))?.state
  }

  #openCopies(): SiteCopies {
    return new SiteCopies(this.#config.identity, this.#ports, {
      hasLimitedSites: () => hasLimitedSites(this.agreement.mesh.state.sites),
      agreement: this.agreement,
      own: this.#own,
      outranks: (group, heard, own) =>
        outranks(this.agreement.mesh.state.generations?.[this.siteOf(group) ?? ''], heard, own),
      isOfGroup: (group, peer) => this.#isOfGroup(group, peer),
      isOfFormerSite: ({ name, state }) => {
        const { removed = {}, sites } = this.agreement.mesh.state
        const hosts = Object.keys(state.hosts)
        const isGone = (host: PeerId): boolean => removed[host] !== undefined && !sites[removed[host].site]
        return this.siteOf(name) !== undefined && hosts.length > 0 && hosts.every(isGone)
      },
      following: this.followers,
      voters: this.voters,
    })
  }

  #selectVoters(): VoterSelection {
    const knowledge: Knowledge = {
      peersOf: (group) => (this.backups.isSettled(group) ? this.#peersOf(group) : []),
      isRemoved: (peer) => this.agreement.mesh.state.removed?.[peer] !== undefined,
      isOutsider: (group, peer) => this.#isOutsider(group, peer),
      witness: (group, peer) => {
        const state = this.#stateOf(group)
        return isWitness(state?.hosts[peer]) ? 'local' : state?.witness === peer ? 'remote' : undefined
      },
      isResting: (group, peer) => {
        const state = this.#stateOf(group)
        return state ? isResting(state, peer) : restingPeers(this.agreement.mesh.state.peers).has(peer)
      },
      reachability: this.#reachability,
    }
    return new VoterSelection(this.#own, knowledge, this.#ports)
  }

  readonly #reachability: Knowledge['reachability'] = (peer) =>
    this.#deps.observation().liveness.reachability(peer)

  #peersOf(group: string): readonly Admitted[] {
    const { name, state } = this.agreement.mesh
    if (group === name) return allAdmitted(state.peers)
    const own = admittedOf(state.peers, this.siteOf(group) ?? '').filter(
      ({ peer }) => !this.#isDisowned(group, peer),
    )
    const witness = admittedById(state.peers).get(this.#stateOf(group)?.witness ?? '')
    return witness === undefined ? own : [...own, witness]
  }
}
