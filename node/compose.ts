/**
 * The composition root: composeNode(config, ports) makes a peer of its parts, and starts and stops them in order. It imports no
 * adapter. A real peer gets real ports (open-ports.ts), a simulated one gets twins of them; everything else is the same code.
 */
import { failed } from '../protocols/outcome.ts'
import type { Context } from './api/context.ts'
import { followEvents } from './api/events/follow.ts'
import { alertConditions, isAlertReporter, VmStarts } from './api/alert-facts.ts'
import { resolveInterrupted } from './api/jobs/interrupted.ts'
import { PlanLeader } from './api/jobs/plans.ts'
import { Jobs } from './jobs/jobs.ts'
import { SharedAnswers } from './api/shared-answers.ts'
import { loadMetrics } from './api/load-metrics.ts'
import { type Loads, loadOfMesh, ownLoad } from './api/load.ts'
import { metricValues } from './api/metric-values.ts'
import { Alerts } from './alerts/alerts.ts'
import type { NodeConfig } from './config/node-config.ts'
import { FolderBinding } from './data-folder/binding.ts'
import { isolatedPorts } from './data-folder/isolated-ports.ts'
import { EventHistory } from './events/event-history.ts'
import { LoadHistory } from './history/history.ts'
import { JournalCopying } from './events/journal-copying.ts'
import type { Node, NodeEvents } from './node.ts'
import { Counters } from './observation/counters.ts'
import { render } from './observation/metrics.ts'
import { Observation } from './observation/observation.ts'
import { Groups } from './parts/groups.ts'
import { Guests } from './parts/guests.ts'
import { Images } from './parts/images.ts'
import { Network } from './parts/network.ts'
import { Upkeep } from './parts/upkeep.ts'
import { blamingTransport } from './peers/bad-frames.ts'
import type { Ports } from './ports.ts'
import { agreedSpec } from './state/vm-spec.ts'
import { peersOfSite } from './state/mesh.ts'

/** What a peer consists of. */
type Parts = {
  /** The other peers: which are admitted, what they may ask, and what this peer asks them. */
  readonly network: Network
  /** The Raft groups, in which everything is agreed on. */
  readonly groups: Groups
  /** Images are fetched, kept, checked and published. */
  readonly images: Images
  /** The VMs of this host, and their moves. */
  readonly guests: Guests
  /** Which peers are reachable, and what they publish about themselves without Raft. */
  readonly observation: Observation
  /** The load of this host and its VMs over time. */
  readonly loadHistory: LoadHistory
  /** Keeps the other parts in step with agreed state, and with the time. */
  readonly upkeep: Upkeep
}

/** What the parts share besides the ports. */
type Shared = {
  readonly binding: FolderBinding
  readonly counts: Counters
  readonly jobs: Jobs
  readonly history: EventHistory
}

/** @throws GodwitError DATA_CORRUPT when a record on disk is damaged. A damaged log is quarantined instead. */
export function composeNode(config: NodeConfig, given: Ports, events: NodeEvents = {}): Node {
  const { identity } = config
  const binding = new FolderBinding(given)
  const { mismatch } = binding
  // The folder may be a copy, and its peer may run on another machine: nothing is sent in its name.
  const world = mismatch === undefined ? given : { ...given, ...isolatedPorts(identity.peer, given.clock) }
  const counts = new Counters()
  const ports = { ...world, store: binding.store, transport: blamingTransport(world.transport, counts) }
  const shared = {
    binding,
    counts,
    jobs: new Jobs(ports, identity.peerName),
    history: new EventHistory(ports),
  }
  let state: 'starting' | 'ready' | 'stopping' | 'stopped' = 'starting'
  const isReady = (): boolean => state === 'ready' && parts.network.removal.failure() === undefined
  const parts = partsOf(
    config,
    ports,
    shared,
    () => context,
    () => plans.update(),
    events,
  )
  const context = contextOf(config, ports, shared, parts, isReady)
  const copying = copyingOf(identity, ports, shared.history, parts.groups)
  const { groups, guests, network } = parts
  const alerts = alertsOf(context)
  const plans = new PlanLeader(context)
  let interrupted: { stop(): void } | undefined
  return {
    context,
    ready: isReady,
    unready: () => network.removal.text(),
    metrics: (done, ofMesh = false) => {
      const answer = (loads: Loads): void =>
        render({ ...metricValues(context, counts, ports.vitals()), ...loadMetrics(context, loads) }, done)
      if (ofMesh) loadOfMesh(context, answer)
      else answer(ownLoad(context))
    },
    ask: (method, params, done) => {
      if (state === 'stopped') return done(failed({ code: 'STOPPING', peer: identity.peerName }))
      network.rpc.answer(method, params, done)
    },
    follow: (query, follower) => followEvents(context, query, follower),
    start(done) {
      if (mismatch !== undefined) {
        groups.agreement.load()
        return guests.vms.find(done)
      }
      binding.start(() => {
        if (state === 'stopped') return done()
        copying?.start()
        start(parts, () => {
          if (state === 'starting') {
            state = 'ready'
            alerts.start()
            interrupted = resolveInterrupted(context)
            plans.update()
          }
          done()
        })
      })
    },
    stop(done) {
      state = 'stopping'
      const end = (): void => {
        state = 'stopped'
        copying?.stop()
        alerts.stop()
        plans.stop()
        interrupted?.stop()
        shared.jobs.stop()
        stop(parts, ports)
        // The store writes in order: once this is on disk, everything before it is.
        binding.stop(() => ports.store.write([], true, () => done()))
      }
      // This peer goes on while others take over what it leads and votes in.
      if (mismatch === undefined) groups.handOver(end)
      else end()
    },
  }
}

/**
 * Each part gets those that are made before it. What it needs of a later one it gets as a function, and calls that only after
 * `start`.
 */
function partsOf(
  config: NodeConfig,
  ports: Ports,
  { binding: { mismatch }, counts, jobs }: Shared,
  context: () => Context,
  updatePlans: () => void,
  events: NodeEvents,
): Parts {
  const changed = (): void => {
    upkeep.changed()
    updatePlans()
  }
  const refusal = mismatch === undefined ? undefined : ({ code: 'DATA_MISMATCH', why: mismatch } as const)
  const network = new Network(config.identity, ports, { context, refusal, groups: () => groups }, events)
  const { rpc } = network
  const groups: Groups = new Groups(
    config,
    ports,
    { network, observation: () => observation },
    {
      changed,
      meshChanged: (command) => upkeep.meshChanged(command),
      siteLogReplaced: () => guests.presentation.repeat(),
    },
  )
  const { agreement } = groups
  const images = new Images(config, ports, { agreement, rpc, jobs, counts, guests: () => guests })
  const guests: Guests = new Guests(config.identity, ports, {
    agreement,
    rpc,
    jobs,
    wallTime: config.limits.wallTime,
    pull: images.pull,
    discard: (unused) => images.retention.discard(unused),
    whenIndexed: images.whenIndexed,
    mismatch,
    changed,
    observation: () => observation,
  })
  const loadHistory = new LoadHistory(ports, {
    peerName: config.identity.peerName,
    size: (vm) => {
      const agreed = agreement.site.state.vms[vm]
      return agreed && (guests.vms.view(vm)?.runsWith ?? agreedSpec(agreed))
    },
  })
  const observation = new Observation(config, ports, {
    agreement,
    counts,
    jobs,
    vms: guests.vms,
    loadHistory,
    rpc,
  })
  const upkeep = new Upkeep(config, ports, { network, groups, guests, observation })
  return { network, groups, images, guests, observation, loadHistory, upkeep }
}

/** Undefined where no copies of journals are kept, as in the simulator. */
function copyingOf(
  { peer, site }: NodeConfig['identity'],
  ports: Ports,
  history: EventHistory,
  { agreement }: Groups,
): JournalCopying | undefined {
  const { copies } = ports
  if (copies === undefined) return undefined
  return new JournalCopying(
    { ...ports, copies },
    {
      near: () => peersOfSite(agreement.mesh.state, site).filter((each) => each !== peer),
      learned: (from, entries, position) => history.learn(from, entries, position),
      replaced(from, why) {
        history.forget(from)
        const { peers, sites } = agreement.mesh.state
        const { name = from.slice(-8), site: at = '' } = peers[from] ?? {}
        ports.events.record('journal-replaced', { peer: from, name, site: sites[at]?.name ?? at, why })
      },
    },
  )
}

function start(
  { network, groups, images, guests, observation, loadHistory, upkeep }: Parts,
  done: () => void,
): void {
  network.knownPeers.update()
  groups.start()
  guests.start(() => {
    observation.start()
    loadHistory.start()
    groups.startSelection()
    images.start()
    upkeep.start()
    groups.whenLed(done)
  })
}

function stop(
  { network, groups, images, guests, observation, loadHistory, upkeep }: Parts,
  { joinListener }: Ports,
): void {
  upkeep.stop()
  loadHistory.stop()
  network.knownPeers.stop()
  joinListener.close()
  guests.stop()
  observation.stop()
  images.stop()
  groups.stop()
}

function alertsOf(context: Context): { start(): void; stop(): void } {
  const { config, ports } = context
  const starts = new VmStarts()
  const alerts = new Alerts(ports, {
    peerName: config.identity.peerName,
    siteName: config.identity.siteName,
    conditions: () => alertConditions(context, starts),
    isReporter: () => isAlertReporter(context),
  })
  let unfollow: (() => void) | undefined
  return {
    start() {
      if (config.alerts === undefined) return
      unfollow = starts.follow(context)
      alerts.start()
    },
    stop() {
      unfollow?.()
      alerts.stop()
    },
  }
}

function contextOf(
  config: NodeConfig,
  ports: Ports,
  { binding, history, jobs }: Shared,
  { network, groups, images, guests, observation, loadHistory }: Parts,
  isReady: () => boolean,
): Context {
  return {
    config,
    ports: { ...ports, ...(images.blocks && { blocks: images.blocks }) },
    binding,
    unconfirmedGrants: guests.unconfirmedGrants,
    agreement: groups.agreement,
    following: groups.followers,
    copies: groups.copies,
    succession: groups.backups,
    meshVoters: () => groups.meshVoters(),
    rpc: network.rpc,
    removal: network.removal,
    vms: guests.vms,
    moves: guests.moves,
    jobs,
    history,
    observation,
    loadHistory,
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
    isReady,
  }
}
