/**
 * Updates the parts of a peer when the committed state changes, and as time passes:
 *
 *   committed state changed ─▶ once per turn: first what depends on the mesh's peers and tokens, then guests and generations
 *   every UPKEEP_MS         ─▶ expiries, limits by time of day, and proposals not yet committed; then the row above
 */
import { OUTSIDE } from '../../protocols/rate/caps.ts'
import { Limiting } from '../base/config/bandwidth-limits.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { Bugs } from '../base/events/bugs.ts'
import { describeClone } from '../observation/clone-text.ts'
import { admitsWith, updateJoinListener } from '../features/mesh/join-listener.ts'
import type { Budgets } from '../observation/budgets.ts'
import { Changes } from '../observation/changes.ts'
import { describeClock } from '../base/clock-difference.ts'
import type { Observation } from '../observation/observation.ts'
import { Tasks } from '../base/tasks.ts'
import { publishCapacity, publishPeer } from '../cluster/peers/self-report.ts'
import type { Ports } from '../ports.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import type { Groups } from './groups.ts'
import type { Guests } from './guests.ts'
import type { Network } from './network.ts'

type Parts = {
  readonly budgets: Pick<Budgets, 'own'>
  readonly bugs: Bugs
  readonly network: Pick<Network, 'knownPeers' | 'removal'>
  readonly groups: Pick<Groups, 'agreement' | 'reportLeaders' | 'updateGenerations'>
  readonly guests: Pick<Guests, 'update' | 'extractUserData'>
  readonly routing: { update(): void }
  readonly observation: Pick<Observation, 'clockAheadMs' | 'liveness' | 'time' | 'updateMembers'>
}

const UPKEEP_MS = 2_000

/** The commands that change which peers are admitted, or their names, sites or addresses. */
const CHANGES_PEERS: ReadonlySet<MeshCommand['kind']> = new Set([
  'found',
  'admit',
  'peer-update',
  'peer-remove',
])

export class Upkeep {
  readonly #config: NodeConfig
  readonly #ports: Ports
  readonly #parts: Parts
  readonly #changes: Changes
  readonly #limits: Limiting
  /** The parts of the mesh's state that have changed since the last update. At the start, all count as changed. */
  readonly #changed = { peers: true, tokens: true }
  #isClockOff = false
  /** The peers whose clones have been reported in an event, and are still being refused. */
  #cloned: readonly string[] = []
  readonly #tasks: Tasks

  constructor(config: NodeConfig, ports: Ports, parts: Parts) {
    this.#tasks = new Tasks(ports.clock)
    this.#config = config
    this.#ports = ports
    this.#parts = parts
    this.#changes = new Changes(config.identity, ports.events)
    this.#limits = new Limiting(config.limits, (caps) => ports.transport.shape(caps))
  }

  start(): void {
    this.#tasks.nowAndEvery(UPKEEP_MS, () => this.#tick())
  }

  stop(): void {
    this.#tasks.stop()
  }

  /**
   * Notes that a command was applied to the mesh's state. `undefined` means a snapshot, which stands for any number of
   * commands.
   */
  meshChanged(command: MeshCommand | undefined): void {
    const { peer } = this.#config.identity
    if (command === undefined || CHANGES_PEERS.has(command.kind)) this.#changed.peers = true
    if (command === undefined || (command.kind === 'token-create' && admitsWith(command, peer)))
      this.#changed.tokens = true
  }

  /**
   * Schedules an update after the committed state has changed. Entries come in batches, so the update waits for the end
   * of the event loop's turn.
   */
  changed(): void {
    this.#tasks.soon('update', 0, () => {
      this.#followMesh()
      this.#parts.guests.update()
      this.#parts.routing.update()
      this.#parts.groups.updateGenerations()
      this.#parts.groups.reportLeaders()
    })
  }

  #tick(): void {
    const { groups, guests, network, observation } = this.#parts
    const { drivers, host, transport } = this.#ports
    if (network.removal.failure() === undefined) {
      const { metered, signers } = this.#config
      const own = { metered, budget: this.#parts.budgets.own(), signers }
      publishPeer(groups.agreement, transport, own, () => observation.time())
      publishCapacity(groups.agreement, this.#config, drivers)
    }
    guests.extractUserData()
    this.#updateLimits()
    this.#checkClock()
    this.#reportClones()
    this.#changes.peers(groups.agreement.mesh.state, observation.liveness.silent)
    this.#changes.disk(host)
    this.#updateJoinListener()
    this.changed()
  }

  #followMesh(): void {
    const { network, observation } = this.#parts
    const { peers, tokens } = this.#changed
    Object.assign(this.#changed, { peers: false, tokens: false })
    if (peers) {
      network.knownPeers.update()
      this.#updateLimits()
      network.removal.update()
      observation.updateMembers()
    }
    if (tokens) this.#updateJoinListener()
  }

  /**
   * Keeps the join listener open until this peer's last token expires. No log entry marks an expiry, so each tick calls
   * this too.
   */
  #updateJoinListener(): void {
    const { bugs, groups, observation } = this.#parts
    const { agreement } = groups
    updateJoinListener({ agreement, bugs, config: this.#config, observation, ports: this.#ports })
  }

  #updateLimits(): void {
    if (this.#config.limits.rules.length === 0) return
    const { peers, sites } = this.#parts.groups.agreement.mesh.state
    const { peer: self, site: ownSite } = this.#config.identity
    const siteName = (site: string): string => sites[site]?.name ?? ''
    const others = Object.values(peers).filter(({ id }) => id !== self)
    const places = others.map(({ id, name, site }) => [id, { site: siteName(site), name }] as const)
    const outside = [OUTSIDE, { site: OUTSIDE, name: '' }] as const
    this.#limits.look(this.#ports.clock.wallMs(), siteName(ownSite), new Map([outside, ...places]))
  }

  #reportClones(): void {
    const { events, transport } = this.#ports
    const { peers } = this.#parts.groups.agreement.mesh.state
    const clones = transport.clones?.() ?? []
    for (const clone of clones.filter(({ peer }) => !this.#cloned.includes(peer))) {
      const peer = peers[clone.peer]?.name ?? clone.peer
      const text = `two machines act as ${peer}: ${describeClone(this.#config.identity.peerName, clone)}`
      events.record('clone-refused', { peer, text })
    }
    this.#cloned = clones.map(({ peer }) => peer)
  }

  #checkClock(): void {
    const text = describeClock(this.#parts.observation.clockAheadMs())
    if (text !== undefined && !this.#isClockOff)
      this.#ports.events.record('clock-off', {
        peer: this.#config.identity.peerName,
        text: `the clock of this host is ${text}`,
      })
    this.#isClockOff = text !== undefined
  }
}
