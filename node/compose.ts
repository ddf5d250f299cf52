/**
 * The composition root: `new Node(config, ports)` makes a peer of its parts, and starts and stops them in order. It
 * imports no adapter. A real peer gets real ports (open-ports.ts), and a simulated peer gets fakes; everything else is
 * the same code.
 */
import { type Done, failed } from '../protocols/outcome.ts'
import type { JournalCopying } from './base/events/journal-copying.ts'
import { meshReferences } from './features/images/mesh-references.ts'
import { PEER_LOOPS } from './features/peer-loops.ts'
import { Jobs } from './toolkit/jobs/jobs.ts'
import { copyingOf } from './toolkit/journal-copies.ts'
import { SharedAnswers } from './toolkit/shared-answers.ts'
import type { NodeConfig } from './base/config/node-config.ts'
import { FolderBinding } from './cluster/data-folder/binding.ts'
import { isolatedPorts } from './cluster/data-folder/isolated-ports.ts'
import { EventHistory } from './base/events/event-history.ts'
import { LoadHistory } from './observation/history/history.ts'
import { Budgets } from './observation/budgets.ts'
import { Counters } from './observation/counters.ts'
import { Observation } from './observation/observation.ts'
import { SiteTraffic } from './observation/site-traffic.ts'
import { Groups } from './parts/groups.ts'
import { Guests } from './parts/guests.ts'
import { Images } from './parts/images.ts'
import { Network } from './parts/network.ts'
import { tunnelsOf } from './features/networks/setup.ts'
import { Upkeep } from './parts/upkeep.ts'
import { blamingTransport } from './cluster/peers/bad-frames.ts'
import { disarm } from './features/failover/roles.ts'
import type { Ports } from './ports.ts'
import { Routing } from './features/networks/routing/routing.ts'
import { agreedSpec } from './state/vm-spec.ts'
import { peersOfSite } from './state/mesh.ts'
import { hostedAt } from './observation/history/usage.ts'
import { Bugs } from './base/events/bugs.ts'
import { Changes } from './toolkit/changes.ts'
import { Loops } from './toolkit/loops.ts'
import type { Context } from './features/context.ts'

export class Node {
  readonly context: Context
  /** Handles other peers: their admission, their permissions, and the requests to them. */
  readonly #network: Network
  /** The Raft groups, which hold all replicated state. */
  readonly #groups: Groups
  /** Fetches, keeps, checks and publishes images. */
  readonly #images: Images
  /** The VMs of this host, and their moves. */
  readonly #guests: Guests
  /** Updates the other parts when the replicated state changes, and periodically. */
  readonly #upkeep: Upkeep
  readonly #loops: Loops<Context>
  readonly #copying: JournalCopying | undefined
  #state: 'starting' | 'ready' | 'stopping' | 'stopped' = 'starting'

  /**
   * Creates the parts in order. Each part gets the earlier parts directly. It gets later parts through functions, which
   * it may call only after `start`.
   *
   * @param left Called once this peer has left its mesh and stored that on disk. The peer should then stop.
   * @throws GodwitError DATA_CORRUPT when a record on disk is damaged. A damaged log is quarantined instead.
   */
  constructor(config: NodeConfig, given: Ports, left: () => void = () => {}) {
    const { identity } = config
    const counts = new Counters()
    const binding = new FolderBinding(given)
    const { mismatch } = binding
    // If the data folder seems to be restored or copied, the peer sends nothing, because the folder may be a copy whose
    // original runs on another machine.
    const world = mismatch === undefined ? given : { ...given, ...isolatedPorts(identity.peer, given.clock) }
    const bugs = new Bugs(world, world.crash)
    const ports = {
      ...world,
      store: binding.store,
      transport: blamingTransport(world.transport, counts, bugs),
    }
    ports.guestAccess.reportBugsTo((error) => bugs.report('access to a guest', error))
    const jobs = new Jobs(ports, identity.peerName, bugs)
    const history = new EventHistory(ports)
    const changes = new Changes(ports.clock)
    ports.events.watch(() => changes.announce())
    const changed = (): void => {
      changes.announce()
      this.#upkeep.changed()
      this.#loops.update()
    }
    const later = {
      context: () => this.context,
      groups: () => groups,
      observation: () => observation,
      handOver: () => routing.handOver,
    }
    const network: Network = new Network(identity, ports, {
      ...later,
      mismatch,
      left: () => routing.removeRouters(left),
    })
    const groups: Groups = new Groups(config, ports, {
      ...later,
      network,
      changed,
      meshChanged: (command) => {
        this.#upkeep.meshChanged(command)
        if (command?.kind === 'peer-sleep') this.#copying?.chooseAgain()
      },
      siteLogReplaced: () => guests.presentation.repeat(),
    })
    const { agreement } = groups
    const traffic: SiteTraffic = new SiteTraffic(ports, {
      hosts: () => peersOfSite(agreement.mesh.state, identity.site).filter((each) => each !== identity.peer),
      sample: (host) => observation.sample(host),
      billingDay: () => budgets.billingDay(),
    })
    const budgets: Budgets = new Budgets(config, ports.clock, () => agreement.mesh.state, traffic)
    const shared = { agreement, budgets, counts, jobs, rpc: network.rpc }
    const images: Images = new Images(config, ports, {
      ...shared,
      bugs,
      traffic,
      context: later.context,
      guests: () => guests,
      reached: () => observation.liveness.reached(),
      changed: () => observation.publishSoon(),
    })
    const guests: Guests = new Guests(config, ports, {
      ...shared,
      ...later,
      border: network.border,
      bugs,
      images,
      mismatch,
      isReplaced: () => network.removal.isReplaced(),
      changed,
    })
    const loadHistory = new LoadHistory(ports, {
      peerName: identity.peerName,
      meshTimeMs: (): number => observation.time().nowMs,
      hosted: () => hostedAt(agreement.site.state, identity.peer),
      size: (vm) => {
        const agreed = agreement.site.state.vms[vm]
        return agreed && (guests.vms.view(vm)?.runsWith ?? agreedSpec(agreed))
      },
    })
    const observation: Observation = new Observation(config, ports, {
      ...shared,
      bugs,
      changes,
      vms: guests.vms,
      damage: () => images.retention.damageReport(),
      loadHistory,
      traffic,
    })
    const tunnels = tunnelsOf(identity, ports, { agreement, network, observation, traffic })
    const { health, vms } = guests
    const routing: Routing = new Routing(identity, ports, {
      agreement,
      health,
      liveness: observation.liveness,
      removal: network.removal,
      tunnels,
      vms,
    })
    this.#network = network
    this.#groups = groups
    this.#images = images
    this.#guests = guests
    this.#upkeep = new Upkeep(config, ports, { budgets, bugs, network, groups, guests, observation, routing })
    this.#loops = new Loops(later.context, ports.clock)
    this.context = {
      config,
      ports: { ...ports, userData: guests.secrets.files, ...(images.blocks && { blocks: images.blocks }) },
      binding,
      unconfirmedGrants: guests.unconfirmedGrants,
      agreement,
      following: groups.followers,
      copies: groups.copies,
      succession: groups.backups,
      meshVoters: () => groups.voters.places(agreement.mesh.name),
      rpc: network.rpc,
      border: network.border,
      authority: network.authority,
      knownPeers: network.knownPeers,
      removal: network.removal,
      vms: guests.vms,
      secrets: guests.secrets,
      moves: guests.moves,
      points: guests.points,
      backupTurns: guests.backupTurns,
      findings: guests.findings,
      volumes: guests.volumes,
      deletedData: guests.deletedData,
      pairs: guests.pairs,
      health: guests.health,
      routing,
      jobs,
      changes,
      counts,
      loops: this.#loops,
      memories: new Map(),
      bugs,
      history,
      observation,
      traffic,
      budgets,
      tunnels,
      loadHistory,
      balance: { fault: '' },
      shared: new SharedAnswers(ports.clock),
      retention: images.retention,
      publications: images.publications,
      pull: images.pull,
      download: images.downloads.download,
      speeds: images.downloads.speeds,
      whenIndexed: images.whenIndexed,
      powerCommands: new Map(),
      knownAvailability: new Map(),
      startedMs: ports.clock.nowMs(),
      isStarted: () => this.#state === 'ready',
      isReady: this.ready,
    }
    this.#loops.add(PEER_LOOPS)
    images.retention.register(() => meshReferences(this.context))
    this.#copying = copyingOf(this.context)
    ports.events.watch((entry) => ports.spans?.sawEvent(entry, (job) => jobs.get(job)?.startedAt))
  }

  /**
   * Starts the peer. Calls `done` once the running guests are found and both groups have a leader, or after some
   * seconds without a leader.
   */
  start(done: () => void): void {
    const { agreement, binding, loadHistory, observation, vms } = this.context
    if (binding.mismatch !== undefined) {
      agreement.load()
      return vms.find(done)
    }
    binding.start(() => {
      if (this.#state === 'stopped') return done()
      this.#copying?.start()
      this.#network.knownPeers.update()
      this.#groups.start()
      this.context.tunnels.start()
      this.#guests.start(() => {
        observation.start()
        this.context.traffic.start()
        loadHistory.start()
        this.#groups.startSelection()
        this.#images.start()
        this.#upkeep.start()
        this.#groups.whenLed(() => {
          if (this.#state === 'starting') this.#state = 'ready'
          this.#loops.update()
          done()
        })
      })
    })
  }

  /** Stops the peer and leaves its guests running. Calls `done` once all work has ended and all writes are on disk. */
  stop(done: () => void): void {
    this.#state = 'stopping'
    if (this.context.binding.mismatch !== undefined) return this.#end(done)
    // The peer keeps running until no guest's lease depends on it, and other peers have taken over its leadership and
    // votes.
    disarm(this.#guests.pairs, () => this.#groups.voters.handOver(() => this.#end(done)))
  }

  readonly ready = (): boolean => this.#state === 'ready' && this.#network.removal.failure() === undefined

  /** Returns a message for the operator if the peer cannot become ready without help. */
  readonly unready = (): string | undefined => this.#network.removal.text()

  /** Performs one of OPERATIONS; its params were checked by the caller. */
  readonly ask = (method: string, params: unknown, done: Done<unknown>): void => {
    if (this.#state !== 'stopped') return this.#network.rpc.answer(method, params, done)
    done(failed({ code: 'STOPPING', peer: this.context.config.identity.peerName }))
  }

  #end(done: () => void): void {
    const { binding, jobs, loadHistory, observation, ports } = this.context
    this.#state = 'stopped'
    this.#loops.stop()
    this.context.changes.stop()
    this.#copying?.stop()
    jobs.stop()
    this.#upkeep.stop()
    loadHistory.stop()
    this.#network.knownPeers.stop()
    ports.joinListener.close()
    this.context.routing.stop()
    this.#guests.stop()
    observation.stop()
    this.context.tunnels.stop()
    this.context.traffic.stop()
    this.context.budgets.stop()
    this.#images.stop()
    this.#groups.stop()
    // The store writes in order, so syncing this empty batch makes all earlier writes durable.
    binding.stop(() => ports.store.write([], true, () => done()))
  }
}
