/**
 * Keeps the routers and tunnels of this host in step with the mesh's networks and the NICs of all hosts. It does
 * nothing in a mesh without networks.
 *
 *   grants, guests ── own-claims.ts ──▶ directory.ts ◀──▶ other peers
 *   the mesh's log ──────────────────────────┴── plans.ts ──▶ routers
 *
 * Invariant: nothing is announced or applied before the guests that run here are known.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Broadcast } from '../../../../protocols/broadcast.ts'
import type { Claim } from '../../../../protocols/cards/messages.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { HealthMark } from '../../../../protocols/health.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { FORWARD_MS, LOST_MS } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import type { Identity } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import { Runner } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import { orAfter } from '../../../base/tasks.ts'
import type { RouterPlan, Routers } from '../../../drivers/network/router.ts'
import type { Liveness } from '../../../observation/liveness.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { isRemoved } from '../../../state/mesh.ts'
import { type MeshNetwork, networksOf } from '../../../state/networks.ts'
import { type Card, type Known, knownOf, presentCards, type Silence } from './cards.ts'
import { Directory } from './directory.ts'
import { HandOver, type MoveTunnels } from './hand-over.ts'
import { formerNamesOf } from './names.ts'
import { claimsOf, leftBehind } from './own-claims.ts'
import { planOf } from './plans.ts'
import { hasLimitedSites, isOnNetwork } from '../../../state/access/site-rights.ts'
import type { HeldPage } from './pages.ts'
import { StoredCards } from './stored-cards.ts'

/** The timeout for removing all routers. Deleting one network namespace takes a fraction of a second. */
const REMOVAL_MS = 10_000

type Ports = {
  readonly broadcast: Broadcast
  readonly clock: Clock
  readonly routers: Pick<Routers, 'apply' | 'removeAll' | 'steer'>
  readonly store: Store
  readonly transport: Transport
}

type Dependencies = {
  readonly agreement: Agreement
  readonly liveness: Pick<Liveness, 'compared' | 'goneMs' | 'stateOf'>
  readonly health: { markOf(vm: VmId): HealthMark | undefined }
  /**
   * Tells whether this peer was removed, which its copy of the mesh's log may never show. A removed peer serves only
   * the VMs that it still has.
   */
  readonly removal: { isOut(): boolean }
  readonly tunnels: MoveTunnels
  readonly vms: Vms
}

export class Routing {
  readonly handOver: HandOver
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #runner: Runner
  readonly #stored: StoredCards
  readonly #directory: Directory
  /** For each VM that has left this host, the time since which all hosts of its networks could have learned of the move. */
  #leftMs = new Map<VmId, number>()
  #cache: { readonly stamp: string; readonly byId: ReadonlyMap<string, Known> } | undefined
  /** The mesh's peers, as they were when the gossiped directory of NICs was last told of a change. */
  #peers: unknown
  /** A key made of the inputs of the last router plans, to skip planning while nothing has changed. */
  #planned = ''
  #plans: readonly RouterPlan[] | undefined

  constructor(identity: Identity, ports: Ports, deps: Dependencies) {
    this.#identity = identity
    this.#ports = ports
    this.#deps = deps
    this.#runner = new Runner(ports.clock)
    this.#stored = new StoredCards(ports.store, this.#runner)
    const spread = {
      neighbours: () => deps.liveness.compared(),
      isAdmitted: (peer: PeerId) => this.#isAdmitted(peer),
      learned: () => this.update(),
    }
    this.#directory = new Directory(identity, ports, spread, this.#stored.pages())
    this.handOver = new HandOver(identity.peer, this.#runner, {
      ...deps,
      routers: ports.routers,
      plans: () => this.plans(),
      winners: () => this.#used().flatMap(({ winners }) => [...winners.values()]),
      askForCards: (peer) => this.#directory.compare(peer),
      changed: () => this.update(),
    })
  }

  /** Stops updating the routers. The routers themselves keep running. */
  stop(): void {
    this.#runner.stop()
    this.#directory.stop()
  }

  /** Removes all routers and their stored state, after this peer has left its mesh. */
  removeRouters(done: () => void): void {
    this.stop()
    if (this.#networks().length === 0 && this.plans().length === 0) return done()
    this.#stored.save(this.#position(), [], new Map())
    this.#ports.routers.removeAll(orAfter(this.#ports.clock, REMOVAL_MS, done, done))
  }

  /** Returns one NIC for each address that a VM has on the network. This works on every peer of the mesh. */
  cardsOf(network: string): Card[] {
    const known = this.#known().get(network)
    return known === undefined ? [] : presentCards([...known.winners.values()], this.#silence([known]))
  }

  plans(): readonly RouterPlan[] {
    return this.#plans ?? []
  }

  /** Calls `done` when the routers match this peer's current knowledge, or with the reason why they do not. */
  whenApplied(done: Done<void>): void {
    if (this.#runner.isStopped) return done(failed({ code: 'STOPPING', peer: this.#identity.peerName }))
    this.#refresh()
    if (this.#plans !== undefined) return this.#ports.routers.apply(this.#plans, done)
    done(
      this.#used().length === 0
        ? ok(undefined)
        : failed({ code: 'BUSY', vm: this.#identity.peerName, by: 'the search for its guests' }),
    )
  }

  /**
   * Schedules a refresh after a log, a guest or a host's list of NICs has changed. It is also called every few seconds,
   * to notice hosts that stop answering.
   */
  update(): void {
    if (this.#plans?.length !== 0 || this.#networks().length > 0)
      this.#runner.soon('refresh', 0, () => this.#refresh())
  }

  #refresh(): void {
    const { agreement, vms } = this.#deps
    if (this.#networks().length > 0) this.#directory.start()
    if (this.#peers !== agreement.mesh.state.peers) this.#directory.peersChanged()
    this.#peers = agreement.mesh.state.peers
    if (!vms.isStarted) return
    const claims = this.#ownClaims()
    this.#directory.announce(claims)
    const used = this.#used()
    this.#plan(used, this.handOver.stoppedAmong(claims))
    this.handOver.keepTunnels()
  }

  #plan(used: readonly Known[], stopped: ReadonlySet<VmId>): void {
    const networks = this.#networks()
    const silence = this.#silence(used)
    const planned = [this.#stamp(), ...silence, ...stopped].join()
    if (planned === this.#planned && !this.handOver.hasSteered) return
    this.#planned = planned
    const { peer: self, siteName: site } = this.#identity
    const view = { self, site, silence, stopped, subnets: networks.map(({ subnet }) => subnet) }
    const plans = used.map((known) => planOf(known, view))
    this.#stored.save(this.#position(), used.length > 0 ? networks : [], this.#directory.pages)
    if (isDeepStrictEqual(plans, this.#plans) && !this.handOver.hasSteered) return
    this.#plans = plans
    this.handOver.hasSteered = false
    // The result is ignored, because the routers retry and report their faults themselves.
    this.#ports.routers.apply(plans, () => {})
  }

  #ownClaims(): Claim[] {
    const { health, vms } = this.#deps
    const { peer: self } = this.#identity
    const winnerOf = ({ address, network }: Pick<Claim, 'address' | 'network'>): Card | undefined =>
      this.#known().get(network)?.winners.get(address)
    const held = vms.grants().flatMap((grant) => {
      const { addresses, vm } = grant
      if (addresses === undefined) return []
      return claimsOf(
        { grant, machine: vms.machineOf(vm), health: health.markOf(vm), to: this.handOver.destinationOf(vm) },
        winnerOf,
      )
    })
    const left = this.#directory
      .announced()
      .filter(({ vm }) => vms.grantOf(vm) === undefined)
      .flatMap((claim) => leftBehind(claim, self, winnerOf))
    return [...held, ...this.#stillForwarded(left)].sort((a, b) =>
      a.vm + a.network < b.vm + b.network ? -1 : 1,
    )
  }

  /**
   * Returns the NIC announcements (claims) of departed VMs whose packets this host still forwards. The forwarding time
   * restarts while any host is unreachable, because a host whose peer is down keeps its old routes.
   */
  #stillForwarded(left: readonly Claim[]): Claim[] {
    if (this.#deps.removal.isOut()) return []
    const nowMs = this.#ports.clock.nowMs()
    if (left.length > 0 && [...this.#silence(this.#used()).values()].includes('unreachable'))
      this.#leftMs.clear()
    this.#leftMs = new Map(left.map(({ vm }) => [vm, this.#leftMs.get(vm) ?? nowMs]))
    return left.filter(({ vm }) => nowMs - (this.#leftMs.get(vm) ?? nowMs) < FORWARD_MS)
  }

  /**
   * Returns the networks for which this host needs a router. A peer that only forwards other hosts' lists of NICs skips
   * the work of evaluating them.
   */
  #used(): Known[] {
    const { peer: self } = this.#identity
    const isNamed =
      this.#networks().some(({ entries }) => entries?.[self] !== undefined) ||
      this.#directory.pages
        .values()
        .some(({ claims, host }) => claims.some(({ to }) => host === self || to === self))
    return isNamed ? [...this.#known().values()].filter(({ hosts }) => hosts.has(self)) : []
  }

  #known(): ReadonlyMap<string, Known> {
    const { pages } = this.#directory
    const stamp = this.#stamp()
    if (this.#cache?.stamp === stamp) return this.#cache.byId
    const counted = [...pages.values()].filter(
      ({ host }) => host === this.#identity.peer || !this.#deps.removal.isOut(),
    )
    const formerNames = (claim: Claim) => formerNamesOf(this.#deps.agreement.mesh.state, claim)
    const all = this.#networks().map(
      (network) => [network.id, knownOf(network, this.#ofMembers(network, counted), formerNames)] as const,
    )
    this.#cache = { stamp, byId: new Map(all) }
    return this.#cache.byId
  }

  /**
   * Filters the hosts' lists of NICs so that no packet goes to or comes from a limited site that is not a member of the
   * network. The VMs of such a site still reach each other.
   */
  #ofMembers({ id }: MeshNetwork, pages: readonly HeldPage[]): readonly HeldPage[] {
    const { state } = this.#deps.agreement.mesh
    const { site: own } = this.#identity
    if (!hasLimitedSites(state.sites)) return pages
    const counts = (peer: PeerId): boolean => {
      const site = state.peers[peer]?.site ?? own
      return site === own || (isOnNetwork(state, site, id) && isOnNetwork(state, own, id))
    }
    return pages
      .filter(({ host }) => counts(host))
      .map((page) => ({ ...page, claims: page.claims.filter(({ to }) => to === undefined || counts(to)) }))
  }

  /** Returns a cache key that changes with the hosts' lists of NICs and with the mesh's log. */
  #stamp(): string {
    return [this.#directory.changes, this.#deps.removal.isOut(), ...Object.values(this.#position())].join()
  }

  #silence(of: readonly Known[]): Silence {
    const { liveness } = this.#deps
    const silence = new Map<PeerId, 'lost' | 'unreachable'>()
    for (const host of of.flatMap(({ hosts }) => [...hosts])) {
      const goneMs = host === this.#identity.peer ? undefined : liveness.goneMs(host)
      if (goneMs === undefined || liveness.stateOf(host) === 'asleep') continue
      silence.set(host, goneMs >= LOST_MS || liveness.stateOf(host) === 'lost' ? 'lost' : 'unreachable')
    }
    return silence
  }

  #isAdmitted(peer: PeerId): boolean {
    const { state } = this.#deps.agreement.mesh
    if (peer === this.#identity.peer || state.peers[peer] !== undefined) return true
    return this.#stored.networksAhead(this.#position()) !== undefined && !isRemoved(state, peer)
  }

  #networks(): MeshNetwork[] {
    const all = this.#stored.networksAhead(this.#position()) ?? networksOf(this.#deps.agreement.mesh.state)
    return this.#deps.removal.isOut() ? all.map((network) => ({ ...network, entries: {} })) : all
  }

  #position(): { generation: number; index: number } {
    const { appliedIndex: index, generation } = this.#deps.agreement.mesh
    return { generation, index }
  }
}
