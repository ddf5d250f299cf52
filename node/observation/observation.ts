/**
 * Holds what this peer learns about other peers without Raft: which are alive (SWIM), the samples of the hosts of its
 * site, and the digests of all sites. The data is bounded, the newest report wins, and each report has an age. None of
 * it enters a Raft log.
 */
import type { Broadcast, Verdict } from '../../protocols/broadcast.ts'
import type { Clock, Dice } from '../../protocols/clock.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { DIGEST_QUIET_MS, DIGEST_VERSIONS_MAX } from '../../protocols/limits.ts'
import {
  compactTopic,
  type Digest,
  type Sample,
  sample,
  siteTopic,
} from '../../protocols/telemetry/messages.ts'
import { isUnknown } from '../../protocols/shape.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { JobView, ReportedVm } from '../rpc/views.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { LoadHistory } from './history/history.ts'
import type { Vms } from '../reconcile/vms.ts'
import { admittedById, admittedBySite, sitesByName } from '../state/mesh-index.ts'
import { peersOfSite } from '../state/mesh.ts'
import { fleetReports } from '../state/fleets/site-fleets.ts'
import { isTrusted } from '../state/access/site-rights.ts'
import { Tasks } from '../base/tasks.ts'
import { clockAheadMs, type MeshTime, meshTime, type PeerClock } from '../base/clock-difference.ts'
import type { HostFacts } from './history/host-facts.ts'
import type { Routers } from '../drivers/network/router.ts'
import type { Counters } from './counters.ts'
import { type Connected, type LinkMeter, measure, newLinkMeter } from './link-meter.ts'
import { MissedDigests } from './missed-digests.ts'
import {
  coarse,
  factsOf,
  type Header,
  isNews,
  ownDigest,
  ownSample,
  type Seen,
  withWriteFault,
} from './own-reports.ts'
import type { SiteTraffic } from './site-traffic.ts'
import { marksOf } from '../vm/vm-marks.ts'
import {
  compactFrameOf,
  type Effect,
  frameOfSample,
  newSchedule,
  type Schedule,
  step as stepSchedule,
} from './publish-schedule.ts'
import {
  digestOf,
  earlierEpoch,
  forwardable,
  type Forwarded,
  newReports,
  receiveCompactDigest,
  receiveSample,
  type Reports,
  retain,
  sampleOf,
  type SeenDigest,
  versionOf,
  versionsOf,
  vmsIn,
} from './reports.ts'
import type { Drivers } from '../drivers/drivers.ts'
import { countBy } from './vm-facts.ts'
import { Liveness } from './liveness.ts'
import { Comparisons } from './comparisons.ts'
import type { Bugs } from '../base/events/bugs.ts'
import { WriteCheck } from './write-check.ts'
import type { MachineUsage } from '../drivers/guests.ts'

/** The interval of the check whether a sample or digest is due. */
const TICK_MS = 250
/** The most clocks that are compared, from this site and again from other sites. That is enough for a median. */
const CLOCKS_MAX = 16
/** How long a site must lack a leader before another peer publishes its digest. An election takes a few seconds. */
const LEADERLESS_MS = 15_000

type Ports = {
  readonly broadcast: Broadcast
  readonly clock: Clock
  readonly dice: Dice
  readonly host: HostFacts
  readonly drivers: Drivers
  readonly routers: Routers
  readonly transport: Transport
}

type Dependencies = {
  readonly agreement: Agreement
  readonly bugs: Pick<Bugs, 'mark'>
  readonly changes: { announce(): void }
  readonly counts: Counters
  readonly damage: () => Sample['damage']
  readonly jobs: { list(): JobView[] }
  readonly vms: Vms
  readonly traffic: Pick<SiteTraffic, 'report'>
  readonly loadHistory: Pick<LoadHistory, 'disk'>
  readonly rpc: Pick<Rpc, 'call'>
}

export class Observation {
  readonly liveness: Liveness
  readonly writes: WriteCheck
  readonly #config: NodeConfig
  readonly #deps: Dependencies
  readonly #ports: Ports
  readonly #self: PeerId
  readonly #comparisons: Comparisons
  readonly #reports: Reports = newReports()
  /**
   * The VMs that gossip leaves out, keyed by host for this site and by site for other sites. Each entry is the newest
   * answer to a list request (node/features/vms/all-vms.ts).
   */
  readonly #moreVms = new Map<
    string,
    { readonly vms: ReadonlyMap<VmId, ReportedVm>; readonly atMs: number }
  >()
  readonly #missed: MissedDigests
  readonly #linkMeter: LinkMeter
  readonly #schedule: Schedule
  /** The wall time at which this process started. It ranks this process's reports above those of earlier starts. */
  readonly #life: number
  readonly #tasks: Tasks
  /** The applied index of the site's log at the last tick. When it changes, the next digest is published early. */
  #digestedIndex = -1
  /** When a peer of this site was last known to lead it. */
  #ledMs: number
  #digestedFacts = ''
  /** The newest digest that this peer has published. */
  #published: Digest | undefined

  constructor(config: NodeConfig, ports: Ports, deps: Dependencies) {
    const self = config.identity.peer
    this.#config = config
    this.#deps = deps
    this.#ports = ports
    this.#tasks = new Tasks(ports.clock)
    this.#self = self
    const { clock, dice } = ports
    this.#life = clock.wallMs()
    this.#ledMs = clock.nowMs()
    this.#linkMeter = newLinkMeter(clock.nowMs())
    this.#schedule = newSchedule(clock.nowMs(), dice)
    this.#missed = new MissedDigests({
      receive: ({ ageMs, author, frame }) => {
        const arrival = this.#arrivalFrom(author)
        const then = { ...arrival, nowMs: arrival.nowMs - ageMs }
        this.#judge('digest', () => receiveCompactDigest(this.#reports, frame, then))
      },
      rpc: deps.rpc,
    })
    this.writes = new WriteCheck(ports.host)
    this.liveness = new Liveness(ports, deps.agreement, (peer) => this.#comparisons.returned(peer))
    this.#comparisons = new Comparisons(ports, {
      liveness: this.liveness,
      digestChanges: () => this.#reports.changes,
      versions: () => versionsOf(this.#reports),
      fetch: (...what) => this.#missed.fetch(...what),
    })
  }

  start(): void {
    const { broadcast, clock, dice } = this.#ports
    const { mesh, site } = this.#config.identity
    broadcast.subscribe(siteTopic(mesh, site), (from, frame) => this.#receiveSample(from, frame))
    broadcast.subscribe(compactTopic(mesh), (from, frame) =>
      this.#judge('digest', () => receiveCompactDigest(this.#reports, frame, this.#arrivalFrom(from))),
    )
    this.updateMembers()
    this.liveness.start()
    this.#comparisons.start()
    this.#tasks.nowAndEvery(TICK_MS, () => {
      const nowMs = clock.nowMs()
      const { appliedIndex, role, unwritable } = this.#deps.agreement.site
      if (this.writes.tick(nowMs, unwritable ?? this.#deps.agreement.mesh.unwritable)) this.publishSoon()
      if (this.#isLedFromInside()) this.#ledMs = nowMs
      const isLeader = this.#speaksForSite(nowMs)
      if (isLeader && (appliedIndex !== this.#digestedIndex || role !== 'leader')) this.#siteChanged()
      this.#digestedIndex = appliedIndex
      for (const effect of stepSchedule(this.#schedule, { kind: 'tick', nowMs, isLeader }, dice))
        this.#publish(effect)
    })
  }

  stop(): void {
    this.liveness.stop()
    this.#comparisons.stop()
    this.#tasks.stop()
  }

  /** Updates membership and reports after the peers of the mesh have changed. */
  updateMembers(): void {
    const { peers } = this.#deps.agreement.mesh.state
    // A site's reports are dropped with its last peer, because nothing can update them any more.
    const ids = admittedById(peers)
    const sites = admittedBySite(peers)
    this.liveness.admit(ids)
    retain(this.#reports, ids, sites)
    for (const source of this.#moreVms.keys())
      if (!ids.has(source) && !sites.has(source)) this.#moreVms.delete(source)
  }

  /** Publishes the next sample early. Call it when a guest has changed. */
  publishSoon(): void {
    const { clock, dice } = this.#ports
    stepSchedule(this.#schedule, { kind: 'changed', nowMs: clock.nowMs() }, dice)
  }

  /**
   * Whether this peer publishes its site's digest. Usually the leader does. If no peer of the site has been the leader
   * for a while, the first reachable peer does. Then either the site has no leader, which other sites should learn, or
   * its witness at another site leads. That witness cannot make the digest, because it gets no samples from the hosts.
   */
  #speaksForSite(nowMs: number): boolean {
    const { mesh, site } = this.#deps.agreement
    if (site.role === 'leader') return true
    if (this.#isLedFromInside() || nowMs - this.#ledMs < LEADERLESS_MS) return false
    // Skip hosts that do not have the site's log yet, because they would report a site without VMs.
    const [first] = peersOfSite(mesh.state, this.#config.identity.site).filter(
      (peer) =>
        site.state.hosts[peer] !== undefined &&
        (peer === this.#self || this.liveness.reachability(peer).reachable),
    )
    return first === this.#self
  }

  #isLedFromInside(): boolean {
    const { mesh, site } = this.#deps.agreement
    const own = this.#config.identity.site
    return site.leader !== '' && (mesh.state.peers[site.leader]?.site ?? own) === own
  }

  #siteChanged(): void {
    const { clock, dice } = this.#ports
    stepSchedule(this.#schedule, { kind: 'changed', nowMs: clock.nowMs(), only: 'digest' }, dice)
    const reports = fleetReports(this.#deps.agreement.site.state)
    stepSchedule(this.#schedule, { kind: 'fleets', nowMs: clock.nowMs(), reports }, dice)
  }

  sample(peer: PeerId): { sample: Sample; ageMs: number } | undefined {
    return sampleOf(this.#reports, peer, this.#ports.clock.nowMs())
  }

  digest(site: string): SeenDigest | undefined {
    const isReachable = (peer: PeerId): boolean => this.liveness.reachability(peer).reachable
    return digestOf(this.#reports, site, this.#ports.clock.nowMs(), isReachable)
  }

  /** Returns the stored digests of these sites (their reports on their VMs and hosts), for a peer that has missed them. */
  forwardable(sites: readonly string[]): Forwarded[] {
    return forwardable(this.#reports, sites, this.#ports.clock.nowMs())
  }

  /**
   * Returns this peer's newest published digest, updated with the current load. Another peer asks for it while an
   * operator there looks at this site.
   */
  freshDigest(): Forwarded[] {
    const { clock } = this.#ports
    if (this.#published === undefined || !this.#speaksForSite(clock.nowMs())) return []
    const own = this.#ownDigest({
      life: this.#life,
      sequence: this.#published.sequence,
      wallMs: clock.wallMs(),
    })
    return [{ author: this.#self, ageMs: 0, frame: this.#compact(own).frame }]
  }

  /** Asks the author of a site's digest for a digest with the current load. */
  refresh(author: PeerId, done: () => void): void {
    this.#missed.refresh(author, done)
  }

  /** Returns a VM's ownership epoch, as text, from the second newest digest that the site has published. */
  earlierEpoch(site: string, vm: VmId): string | undefined {
    return earlierEpoch(this.#reports, site, vm)
  }

  /**
   * Returns the number of guests that run on a host of this site, or undefined if the host is silent or has not
   * reported.
   */
  running(host: PeerId): number | undefined {
    const { vms } = this.#deps
    if (host === this.#self) return vms.grants().filter(({ vm }) => vms.runs(vm)).length
    // The last sample of a silent host says only what ran before it fell silent.
    if (this.liveness.silent.has(host)) return undefined
    const sampled = this.sample(host)?.sample
    return sampled?.vmsRunning
  }

  /** Returns the VMs that gossip leaves out. `source` is a host of this site, or another site. */
  moreVms(source: string): { vms: ReadonlyMap<VmId, ReportedVm>; ageMs: number } | undefined {
    const digest = this.digest(source)?.digest
    // If the site's gossiped report (its digest) lists all VMs, a stored list of further VMs is from a time when the
    // site had more, so it is ignored.
    if (digest !== undefined && digest.vmsTotal <= digest.vms.length) return undefined
    const answer = this.#moreVms.get(source)
    return answer && { vms: answer.vms, ageMs: Math.round(this.#ports.clock.nowMs() - answer.atMs) }
  }

  addMoreVms(source: string, vms: readonly ReportedVm[]): void {
    this.#moreVms.set(source, { vms: new Map(vms.map((vm) => [vm.id, vm])), atMs: this.#ports.clock.nowMs() })
  }

  /**
   * Returns how far this host's wall clock is ahead of most other peers' clocks, or undefined while no other clock is
   * known.
   */
  clockAheadMs(): number | undefined {
    return clockAheadMs(this.#ports.clock.wallMs(), this.#clocksOf())
  }

  /**
   * Returns the time by most peers' clocks. Sites with limited rights have no say, because they could prolong tokens
   * and rights.
   */
  time(): MeshTime {
    const { state } = this.#deps.agreement.mesh
    const clocks = this.#clocksOf((peer) => peer in state.peers && isTrusted(state, peer))
    return meshTime(this.#ports.clock.wallMs(), clocks)
  }

  #clocksOf(isWanted: (peer: PeerId) => boolean = () => true): PeerClock[] {
    const { clock } = this.#ports
    const { samples, digests } = this.#reports
    const some = <T>(reports: Map<string, T>): Iterable<T> => reports.values().take(CLOCKS_MAX)
    const others = new Map(
      [...some(digests), ...some(samples)].flatMap(({ value: { author, wallMs }, atMs }) =>
        author === this.#self || wallMs === undefined || !isWanted(author)
          ? []
          : [[author, { wallMs, ageMs: clock.nowMs() - atMs }] as const],
      ),
    )
    return [...others.values()]
  }

  /** Returns the version of godwit that a peer has last reported, in its sample or in its site's digest. */
  versionOf(peer: PeerId): string | undefined {
    const site = this.#deps.agreement.mesh.state.peers[peer]?.site ?? ''
    if (site === this.#config.identity.site) return this.sample(peer)?.sample.version
    const { hosts, versions = [] } = this.digest(site)?.digest ?? {}
    return versions.length === 1 ? versions[0] : hosts?.find(({ id }) => id === peer)?.version
  }

  /** Returns the versions of godwit on the peers of this site, the most common first. */
  versions(): string[] {
    const { identity, version: own } = this.#config
    const others = peersOfSite(this.#deps.agreement.mesh.state, identity.site).filter(
      (peer) => peer !== this.#self,
    )
    return [...countBy([own, ...others.flatMap((peer) => this.sample(peer)?.sample.version ?? [])])]
      .toSorted(([, a], [, b]) => b - a)
      .map(([version]) => version)
      .slice(0, DIGEST_VERSIONS_MAX)
  }

  #receiveSample(from: PeerId, frame: Uint8Array): Verdict {
    const ownSite = this.#config.identity.site
    return this.#judge('sample', () => {
      const received = sample.decode(frame)
      const before = this.#reports.samples.get(received.author)?.value
      const verdict = receiveSample(this.#reports, received, { ...this.#arrivalFrom(from), ownSite })
      if (verdict !== 'accept' || !isNews(before, received)) return verdict
      this.#deps.changes.announce()
      if (this.#deps.agreement.site.role === 'leader') this.#siteChanged()
      return verdict
    })
  }

  #arrivalFrom(from: PeerId): Parameters<typeof receiveCompactDigest>[2] {
    const { peers } = this.#deps.agreement.mesh.state
    return { from, nowMs: this.#ports.clock.nowMs(), siteOf: (peer) => peers[peer]?.site }
  }

  /**
   * Runs `receive` and counts its verdict. A frame that the decoder refuses is rejected, but only ignored if a newer
   * release may have sent it.
   */
  #judge(topic: 'sample' | 'digest', receive: () => Verdict): Verdict {
    let verdict: Verdict = 'reject'
    try {
      verdict = receive()
    } catch (error) {
      if (!(error instanceof GodwitError)) throw error
      if (isUnknown(error)) verdict = 'ignore'
    }
    this.#deps.counts.gossip(topic, verdict)
    return verdict
  }

  #publish({ early, kind, sequence }: Effect): void {
    const { broadcast, clock, drivers } = this.#ports
    const { mesh, site } = this.#config.identity
    const header = (): Header => ({ life: this.#life, sequence, wallMs: clock.wallMs() })
    if (kind === 'digest') return this.#publishDigest(this.#ownDigest(header()), early)
    const publishSample = (used: readonly MachineUsage[]): void => {
      if (this.#tasks.isStopped) return
      const links = measure(this.#linkMeter, clock.nowMs(), () => this.#connectedElsewhere())
      const own = {
        ...ownSample(this.#config, this.#ports, this.#deps, used, links, header()),
        ...withWriteFault(this.writes.fault),
      }
      this.#reports.samples.set(this.#self, { value: own, atMs: clock.nowMs() })
      broadcast.publish(siteTopic(mesh, site), frameOfSample(own))
    }
    // Guests are not measured while the disk hangs, because that could wait for the disk and hold the sample back.
    if (this.writes.fault?.kind === 'hanging') publishSample([])
    else drivers.guests.usage((usage) => publishSample(usage.ok ? usage.value : []))
  }

  /** Publishes the site's digest, unless only its measurements have changed and the other peers have it. */
  #publishDigest(own: Digest, early: boolean): void {
    const { broadcast, clock, dice } = this.#ports
    const { mesh } = this.#config.identity
    const facts = factsOf(own)
    if (facts === this.#digestedFacts && (early || this.#isHeldByAll())) return
    this.#digestedFacts = facts
    const { frame, spacingMs } = this.#compact(own)
    this.#published = own
    receiveCompactDigest(this.#reports, frame, this.#arrivalFrom(this.#self))
    broadcast.publish(compactTopic(mesh), frame)
    stepSchedule(this.#schedule, { kind: 'published', nowMs: clock.nowMs(), spacingMs }, dice)
  }

  /**
   * Whether all peers should hold the digest that this peer last published. This peer ranks its own digests as every
   * peer does. So if it holds another digest, such as a former leader's, the other peers do too.
   */
  #isHeldByAll(): boolean {
    const held = this.#reports.digests.get(this.#config.identity.site)
    if (held === undefined || this.#published === undefined) return false
    return (
      versionOf(held.value) === versionOf(this.#published) &&
      this.#ports.clock.nowMs() - held.atMs < DIGEST_QUIET_MS
    )
  }

  #compact(own: Digest): ReturnType<typeof compactFrameOf> {
    const sites = sitesByName(this.#deps.agreement.mesh.state.sites).size
    return compactFrameOf(coarse(own, sites), sites)
  }

  /** Returns the connected peers of other sites. */
  #connectedElsewhere(): Connected[] {
    const { transport } = this.#ports
    const { peers } = this.#deps.agreement.mesh.state
    return transport.connected().flatMap((peer) => {
      const site = peers[peer]?.site
      if (site === undefined || site === this.#config.identity.site) return []
      const loss = transport.packetLoss(peer)
      const rttMs = transport.rttMs(peer)
      return [{ peer, site, loss, rttMs, ...transport.bulkBytes(peer) }]
    })
  }

  #ownDigest(header: Header): Digest {
    const { site } = this.#deps.agreement
    const seen: Seen = {
      isAlive: (peer) => peer === this.#self || this.liveness.stateOf(peer) === 'alive',
      stateOf: (vm, host) => {
        if (host === this.#self) {
          const view = this.#deps.vms.view(vm)
          return { state: view?.state ?? 'unknown', why: view?.why ?? '', ...marksOf(view) }
        }
        const sampled = this.sample(host)?.sample
        const reported = (sampled && vmsIn(sampled).get(vm)) ?? this.#moreVms.get(host)?.vms.get(vm)
        return { state: reported?.state ?? 'unknown', why: reported?.why ?? '', ...marksOf(reported) }
      },
      running: (host) => this.running(host) ?? 0,
      sampleOf: (peer) => this.sample(peer)?.sample,
      versions: this.versions(),
      missing: site.leader === '' ? site.contact.missing() : undefined,
    }
    return ownDigest(this.#config.identity, this.#deps.agreement, seen, header)
  }
}
