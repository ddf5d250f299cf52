/**
 * Sets up the components that manage this host's VMs. They run the VMs as the site's group has committed, move them
 * from and to other hosts, and present them to a recovered group that lacks their records.
 */
import { type DiskState, imagesOf } from '../../protocols/disk-state.ts'
import type { Grant } from '../../storage/records.ts'
import type { Border } from '../api/signers/border.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import type { Cost } from '../../protocols/move/messages.ts'
import { type Done, ok } from '../../protocols/outcome.ts'
import type { Identity } from '../../storage/records.ts'
import { cancellable, type Routine, Runner } from '../base/routine.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import { membershipIn } from '../state/fleets/site-fleets.ts'
import type { Jobs } from '../toolkit/jobs/jobs.ts'
import type { Rpc } from '../rpc/rpc.ts'
import { catchUp } from '../toolkit/logs.ts'
import { recordMismatch, whyHomeUnproven, whySiteUnproven } from '../cluster/data-folder/grant-proof.ts'
import {
  type Evidence,
  type LogPosition,
  UnconfirmedGrants,
} from '../cluster/data-folder/unconfirmed-grants.ts'
import { Moves } from '../features/moves/host/moves.ts'
import { imagesOfCopy, type Reference } from '../features/images/store/references.ts'
import type { Budgets } from '../observation/budgets.ts'
import { extractUserData } from '../reconcile/user-data-extraction.ts'
import type { Observation } from '../observation/observation.ts'
import type { Ports } from '../ports.ts'
import { HostReport, isAheadOfLog } from '../reconcile/host-report.ts'
import { deleteUnusedUserData, type UserDataDependencies } from '../reconcile/user-data.ts'
import { Vms } from '../reconcile/vms.ts'
import type { Dependencies as Demands } from '../reconcile/wanted-state.ts'
import { SingleFlight } from '../base/single-flight.ts'
import { homeOf, peersOfSite } from '../state/mesh.ts'
import { isUnheard, silentIn } from '../state/recovery.ts'
import { deletedUnder, type SiteVm } from '../state/site.ts'
import type { Images } from './images.ts'
import type { VmPart } from './vm-part.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import { contentOf } from '../../protocols/points.ts'
import { Points } from '../features/points/host/points.ts'
import { changesFor, sourcesIn } from '../vm/disk-slots.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import type { Pairs } from '../features/failover/roles.ts'
import { pairsOf } from '../features/failover/setup.ts'
import { imagesIn } from '../features/points/host/holdings.ts'
import { HealthWatcher } from '../features/vms/health/watcher.ts'
import type { HandOver } from '../features/networks/routing/hand-over.ts'
import { HostSecrets } from '../reconcile/host-secrets.ts'
import { HostVolumes } from '../features/volumes/host-volumes.ts'
import { DeletedData } from '../features/deletions/host/deleted-data.ts'
import { PROTECTED_SITES } from '../../protocols/features.ts'
import { DEFAULT_POOL } from '../../protocols/pools.ts'
import { deviceMark } from '../reconcile/held-devices.ts'
import { matches } from '../../protocols/rate/schedule.ts'
import type { Bugs } from '../base/events/bugs.ts'
import { BackupTurns } from '../features/backups/backup-turns.ts'
import { BackupFindings, backupsPart } from '../features/backups/findings.ts'
import type { SiteCommand } from '../state/site-machine.ts'
import { beginEarly } from '../features/early-starts/begin.ts'
import { startsEarly } from '../vm/record.ts'
import { userDataOfFleet } from '../state/fleets/fleet-vms.ts'
import { heldMemoryOf } from '../reconcile/held-memory.ts'

type Dependencies = {
  readonly border: Pick<Border, 'disowns' | 'isClosed'>
  readonly agreement: Agreement
  readonly rpc: Rpc
  readonly jobs: Jobs
  readonly bugs: Pick<Bugs, 'report'>
  readonly budgets: Pick<Budgets, 'spentOn'>
  readonly images: Pick<Images, 'downloads' | 'pull' | 'retention' | 'whenIndexed'>
  /** The reason why this peer must not act on its data folder, or undefined if it may. */
  readonly mismatch: string | undefined
  readonly isReplaced: () => boolean
  /**
   * Returns the component that tracks liveness and host samples. It is a getter because that component is created after
   * the guests, whose state it publishes.
   */
  observation(): Pick<Observation, 'liveness' | 'publishSoon' | 'sample' | 'time'>
  handOver(): Pick<HandOver, 'ready' | 'steer'>
  /** Called when a guest or its reported state has changed. */
  readonly changed: () => void
}

export class Guests {
  readonly unconfirmedGrants: UnconfirmedGrants
  readonly vms: Vms
  readonly secrets: HostSecrets
  readonly moves: Moves
  readonly points: Points
  readonly backupTurns: BackupTurns
  readonly findings: BackupFindings
  readonly pairs: Pairs
  readonly volumes: HostVolumes
  readonly deletedData: DeletedData
  readonly health: HealthWatcher
  readonly presentation: HostReport
  /**
   * The features that plug into this host's VMs. Later parts see the marks of earlier parts, and the owners of an image
   * are listed in this order.
   */
  readonly #parts: readonly VmPart[]
  readonly #userData: UserDataDependencies
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #proposals = new SingleFlight()
  /**
   * The runner that moves and recovery points share. It is never stopped, so work on disks that has begun runs to its
   * end.
   */
  readonly #runner: Runner

  constructor({ identity, limits, storePool = DEFAULT_POOL }: NodeConfig, given: Ports, deps: Dependencies) {
    const hosts = (): string[] => Object.keys(deps.agreement.site.state.hosts)
    const escrows = (): string[] => {
      const { state } = deps.agreement.mesh
      const { escrow = [] } = state.sites[identity.site] ?? {}
      return [state.peers[identity.peer]?.spareFrom ?? '', ...escrow].flatMap((id) => peersOfSite(state, id))
    }
    const escrowSiteOf = (peer: string): string | undefined => {
      const { peers, sites } = deps.agreement.mesh.state
      const id = peers[peer]?.site ?? ''
      return deps.agreement.site.state.escrow?.includes(id) ? sites[id]?.name : undefined
    }
    const ofFleet = (vm: VmId): string | undefined => userDataOfFleet(deps.agreement.site.state, vm)
    const secrets = new HostSecrets(identity, given, { rpc: deps.rpc, hosts, escrows, escrowSiteOf, ofFleet })
    this.#runner = new Runner(given.clock)
    const ports = { ...given, runner: this.#runner, userData: secrets.files }
    this.secrets = secrets
    this.#identity = identity
    this.#ports = ports
    this.#deps = deps
    const { peer: self, site } = identity
    const { agreement, images, jobs, rpc } = deps
    const { clock, userData } = ports
    this.unconfirmedGrants = new UnconfirmedGrants(ports.store, this.#evidence())
    const demands = this.#demands()
    this.vms = new Vms(demands, { ...ports, secrets })
    ports.drivers.whyNotCaptured = (vm) =>
      images.retention.incomplete.refusal(this.vms.grantOf(vm)?.name ?? vm, this.#imagesUnder(vm))
    this.moves = new Moves({
      ...ports,
      border: deps.border,
      meshTimeMs: () => deps.observation().time().nowMs,
      bugs: deps.bugs,
      self,
      site,
      wallTime: limits.wallTime,
      agreement,
      rpc,
      jobs,
      pull: images.pull,
      spentOn: deps.budgets.spentOn,
      isCapped: (peer) => {
        const there = { site: identity.siteName, name: agreement.mesh.state.peers[peer]?.name ?? '' }
        return limits.rules.some((rule) => matches(rule, identity.siteName, there))
      },
      speeds: images.downloads.speeds,
      discard: (unused) => images.retention.discard(unused),
      isDamaged: (image) => images.retention.damage.images.has(image),
      sharedDisks: (vm, to) => this.points.sender.sharedDisks(vm, to),
      resolveNewestPoint: (vm) => this.points.resolver.resolveNewest(vm),
      whenIndexed: images.whenIndexed,
      vms: this.vms,
      whyUnconfirmed: (vm) => this.unconfirmedGrants.whyUnconfirmed(vm),
      reaches: (peer) => deps.observation().liveness.reaches(peer),
      whyCatchingUp: () => this.unconfirmedGrants.whyCatchingUp(),
      catchUp: (group) => catchUp({ agreement, rpc }, group),
    })
    const { unconfirmedGrants, vms } = this
    this.points = new Points({
      ...ports,
      hostSecrets: secrets,
      site,
      agreement,
      vms,
      self,
      rpc,
      pull: images.pull,
      spentOn: deps.budgets.spentOn,
      isDamaged: (image) => images.retention.damage.images.has(image),
      use: (...ids) => images.retention.use(...ids),
      incomplete: images.retention.incomplete,
      reserve: (what, bytes, done) => images.retention.quota.reserve(what, bytes, done),
      discard: (unused) => images.retention.discard(unused),
    })
    this.backupTurns = new BackupTurns(ports)
    this.findings = new BackupFindings(ports.store)
    this.pairs = pairsOf(ports, {
      ...deps,
      self,
      site,
      vms,
      points: this.points,
      isBlocked: () => demands.blocked() !== undefined,
      isHandedOver: (vm) => demands.isHandedOver(vm),
      endedUnder: (vm) => demands.endedUnder(vm),
      changed: () => demands.changed(),
    })
    this.volumes = new HostVolumes({
      ...ports,
      self,
      agreement,
      vms,
      holdings: this.points.holdings,
      pull: images.pull,
      use: (...ids) => images.retention.use(...ids),
      discard: (unused) => images.retention.discard(unused),
      reaches: (peer) => deps.observation().liveness.reaches(peer),
      isBlocked: () => demands.blocked() !== undefined,
      hasTakenCopy: (vm) => vms.grants().some((grant) => grant.vm === vm && demands.hasTakenCopy(grant)),
      isUnconfirmed: (vm) => demands.whyUnconfirmed(vm) !== undefined,
      catchUp: () => catchUp({ agreement, rpc }, 'site'),
    })
    this.deletedData = new DeletedData({
      ...ports,
      self,
      agreement,
      storePool,
      vms,
      imagesNamedBy,
      holdings: this.points.holdings,
      volumes: this.volumes,
      discard: (unused) => images.retention.discard(unused),
      isClosed: () => deps.border.isClosed,
      catchUp: () => catchUp({ agreement, rpc }, 'site'),
    })
    ports.drivers.deletedRoom = {
      bytesIn: (pool, done) => this.#runner.run(images.retention.deletedRoom.bytesIn(pool), done),
      giveUpOldest: (pool, done) => this.#runner.run(images.retention.deletedRoom.giveUpOldest(pool), done),
    }
    this.health = new HealthWatcher({
      ...ports,
      guests: ports.guestAccess.guests,
      vms,
      isHeldUp: (vm) =>
        demands.blocked() !== undefined ||
        this.moves.activeMove(vm) !== undefined ||
        vms.promisedTo(vm) !== undefined ||
        images.retention.incomplete.markOf(this.#imagesUnder(vm)) !== undefined ||
        this.points.capturer.isCapturing(vm) ||
        this.pairs.leases.isWaiting(vm),
      changed: () => demands.changed(),
    })
    this.#parts = [
      { marksOf: (vm) => deviceMark(vm, vms, ports.drivers), references: () => this.#grantReferences() },
      { marksOf: (vm) => ({ incomplete: images.retention.incomplete.markOf(this.#imagesUnder(vm)) }) },
      this.points,
      backupsPart({
        site,
        agreement,
        vms,
        points: this.points,
        findings: this.findings,
        turns: this.backupTurns,
      }),
      this.pairs,
      this.volumes,
      this.deletedData,
      { references: () => vms.pendingWork.proposals().map(({ images }) => ({ kind: 'use', images })) },
      this.moves,
      { marksOf: (vm) => ({ health: this.health.markOf(vm), ...ports.drivers.of(vm).marksOf?.(vm) }) },
    ]
    ports.drivers.heldMemory = () => heldMemoryOf(self, agreement.site.state, vms)
    this.presentation = new HostReport({ self, site, agreement, vms, unconfirmedGrants })
    this.#userData = { self, agreement, clock, userData, vms }
  }

  /**
   * Starts the components that manage this host's VMs. Calls `done` once the guests that are already running are found,
   * or the search has timed out.
   */
  start(done: () => void): void {
    this.pairs.host.start()
    this.pairs.standby.start()
    this.vms.start(() => {
      this.moves.start()
      this.health.update()
      deleteUnusedUserData(this.#userData)
    }, done)
  }

  stop(): void {
    this.pairs.host.stop()
    this.pairs.siteHost.stop()
    this.pairs.standby.stop()
    this.health.stop()
    this.points.stop()
    this.moves.stop()
    this.vms.stop()
  }

  /** Returns the images that this host's VMs and their features need. */
  references(): Reference[] {
    return this.#parts.flatMap((part) => part.references?.() ?? [])
  }

  /**
   * Yields the images of the moves, disks, kept copies (disks that a VM has left behind) and recovery points of the
   * selected VMs on this host.
   */
  *imagesOfVms(isWanted: (vm: VmId) => boolean): Generator<ImageId> {
    const { disks } = this.#ports.drivers
    for (const { images, vm } of this.moves.sent()) if (isWanted(vm)) yield* images
    for (const grant of this.vms.grants()) if (isWanted(grant.vm)) yield* imagesNamedBy(grant)
    for (const copy of disks.keptCopies()) if (isWanted(copy.vm)) yield* imagesOfCopy(copy)
    for (const vm of this.points.holdings.vms().filter(isWanted))
      for (const { point } of this.points.holdings.of(vm)) yield* imagesIn(point)
  }

  /**
   * Returns the images that the VM's disks, or its synchronous copy on this host, were made from and no longer need. A
   * newer grant may name them again.
   */
  outgrown(vm: VmId): readonly ImageId[] {
    const own = this.#ports.drivers.disks.outgrown?.(vm) ?? []
    return own.length > 0 && this.vms.hasGrantedDisks(vm) ? own : (this.pairs.copies.of(vm)?.outgrown ?? [])
  }

  /** Moves user data out of the specs in the Raft logs into files on this host. Called every few seconds. */
  extractUserData(): void {
    extractUserData(this.#userData, this.#proposals)
  }

  /** Reconciles the guests after the committed state or a guest has changed. */
  update(): void {
    this.unconfirmedGrants.update()
    for (const driver of this.#ports.drivers.all) driver.limitMemory?.()
    if (this.unconfirmedGrants.whyCatchingUp() === undefined) this.moves.update()
    this.vms.reconcile()
    this.points.settingsSender.update()
    this.pairs.host.update()
    this.pairs.siteHost.update()
    this.health.update()
    this.presentation.update()
  }

  #marksOf(vm: VmId): VmMarks {
    let marks: VmMarks = {}
    for (const part of this.#parts) marks = { ...marks, ...part.marksOf?.(vm, marks) }
    return marks
  }

  /** Returns the images that the disks of this host's VMs are based on, or will be made from. */
  #grantReferences(): Reference[] {
    const { disks } = this.#ports.drivers
    return [
      ...this.vms.grants().map((grant): Reference => {
        const { vm, name, renewal } = grant
        const outgrown = this.outgrown(vm)
        const pending = [
          ...(outgrown.length === 0 ? [] : changesFor(disks.stateOf(vm) ?? [], specOf(grant))),
          ...(renewal === undefined || renewal.id === disks.renewalOf(vm) ? [] : renewal.disks),
        ]
        const images = imagesNamedBy(grant).filter(
          (image) => !outgrown.includes(image) || pending.some((each) => each.image === image),
        )
        return { kind: 'vm', name, images: [...images, ...disks.neededImages(vm)] }
      }),
      // Only the disks know which images they are based on, so a VM whose disks are missing needs an unknown set of
      // images.
      ...this.vms
        .grants()
        .flatMap(({ name, vm }): Reference[] =>
          this.vms.lacksDisks(vm) ? [{ kind: 'vm', name, images: undefined }] : [],
        ),
    ]
  }

  #demands(): Demands {
    const { agreement, mismatch } = this.#deps
    const { site } = agreement
    const { peer: self } = this.#identity
    const propose = (name: string, command: SiteCommand): void =>
      this.#proposals.run(name, (done) => agreement.proposeSite(command, done))
    return {
      self,
      boot: this.#ports.boot,
      recordOf: (vm) => site.state.vms[vm],
      placedHere: () => this.#placedHere(),
      position: ({ askedMs, deleting, deletion, id, version = [] }) => {
        const position = { generation: site.generation, index: site.appliedIndex }
        const membership = membershipIn(site.state, id)
        const keepsDisks = deleting && site.level >= PROTECTED_SITES && deletion?.isPurge !== true
        return {
          ...position,
          version,
          ...(keepsDisks && { keepsDisks }),
          ...(askedMs !== undefined && { askedMs }),
          ...(membership && { membership: JSON.stringify(membership) }),
        }
      },
      endedUnder: (vm) => this.#endedUnder(vm),
      isRecoveryComplete: () => site.generation > 0 && silentIn(site.state).length === 0,
      isAheadOfLog: (grant) =>
        isAheadOfLog({ agreement, self, unconfirmedGrants: this.unconfirmedGrants }, grant),
      moveOutcome: (vm, m) => this.moves.outcomeOf(vm, m),
      isAbandoned: (vm, m) => this.moves.isAbandoned(vm, m),
      unmetDependency: (names) => names.find((name) => this.#isUnmet(name)),
      fetch: (...args) => this.#fetch(...args),
      fetchEarly: (grant, needed, done, progressed) => {
        const cancelled = new AbortController()
        this.#runner.run(this.#fetchEarly(grant, needed, progressed, cancelled.signal), done)
        return { cancel: () => cancelled.abort() }
      },
      blocked: () => mismatch ?? this.unconfirmedGrants.whyCatchingUp(),
      isReplaced: this.#deps.isReplaced,
      whyUnconfirmed: (vm) => this.unconfirmedGrants.whyUnconfirmed(vm),
      unproven: (group, epoch) => this.unconfirmedGrants.whyUnproven(group, epoch),
      isMoving: (vm) => this.moves.controlsGuest(vm),
      isHandedOver: (vm) => this.moves.isHandingOver(vm),
      steer: (...args) => this.#deps.handOver().steer(...args),
      readyCards: (...args) => this.#deps.handOver().ready(...args),
      marksOf: (vm) => this.#marksOf(vm),
      whyPaired: (grant) => this.pairs.host.whyNoStart(grant),
      whyLeased: (vm) => this.pairs.siteHost.whyLeased(vm),
      whileAlone: (...args) => this.pairs.host.whileAlone(...args),
      hasTakenCopy: (grant) => this.pairs.standby.hasTaken(grant),
      promoteCopy: (grant, done) => this.pairs.standby.promote(grant, done),
      hasPoint: (vm) => this.points.holdings.of(vm).length > 0,
      keepSnapshot: (grant, disks, terms, done) =>
        this.#runner.run(this.points.capturer.keep(grant, disks, terms), done),
      prepareOrigin: (grant, origin, done) =>
        this.#runner.run(this.points.capturer.prepare(grant, origin), done),
      isAwaited: (vm, attempt) => this.moves.isAwaited(vm, attempt),
      proposeStopped: (vm) =>
        propose(`stopped ${vm}`, { kind: 'vm-want', vm, wanted: 'stopped', kill: false }),
      proposeWish: (vm, { atMs, kill, wanted }) =>
        propose(`wish ${vm}`, { kind: 'vm-want', vm, wanted, kill, askedMs: atMs, isWish: true }),
      proposeGone: (vm, epoch, keepsDisks) => {
        const isListed = keepsDisks && site.level >= PROTECTED_SITES
        const kept = isListed && { keptMs: Math.round(this.#deps.observation().time().nowMs) }
        propose(`gone ${vm}`, { kind: 'vm-gone', vm, epoch, ...kept })
      },
      changed: () => {
        this.#deps.observation().publishSoon()
        this.#deps.changed()
      },
    }
  }

  #fetch(needed: DiskState, done: Done<void>, progressed: () => void): { cancel(): void } {
    let lastBytes = 0
    const onCost = ({ doneBytes, wireBytes }: Cost): void => {
      if (doneBytes + wireBytes !== lastBytes) progressed()
      lastBytes = doneBytes + wireBytes
    }
    return this.#deps.images.pull({ images: needed }, onCost, (outcome) =>
      done(outcome.ok ? ok(undefined) : outcome),
    )
  }

  *#fetchEarly(grant: Grant, needed: DiskState, progressed: () => void, signal: AbortSignal): Routine {
    const { images, rpc } = this.#deps
    const { downloads, retention } = images
    yield* beginEarly({ ports: this.#ports, rpc, retention, download: downloads.download }, grant, [], signal)
    const rest = needed.filter(({ image }) => !retention.incomplete.has(image))
    yield* cancellable<void>(signal, (done) => this.#fetch(rest, done, progressed))
  }

  /** Returns the images on which the VM's disks are based, or on which its early start is about to make them. */
  #imagesUnder(vm: VmId): readonly ImageId[] {
    const grant = this.vms.grantOf(vm)
    if (grant !== undefined && startsEarly(grant)) return imagesOf(grant.disks)
    return this.#ports.drivers.disks.neededImages(vm)
  }

  /**
   * Returns the evidence by which a peer whose data folder was replaced confirms the grants that are stored in that
   * folder.
   */
  #evidence(): Evidence {
    const { agreement, changed } = this.#deps
    const { peer: self, site } = this.#identity
    return {
      applied: (group) => ({
        generation: agreement[group].generation,
        index: agreement[group].appliedIndex,
      }),
      read: (group, done) => this.#readPosition(group, done),
      unconfirmed: (vm) => {
        const agreed = agreement.site.state.vms[vm]
        const unproven = agreed && this.unconfirmedGrants.whyUnproven('site', agreed.epoch)
        return recordMismatch(self, agreed, this.vms.grantOf(vm)?.epoch) ?? unproven
      },
      unproven: (group, epoch) => {
        const records = { self, site, mesh: agreement.mesh.state, state: agreement.site.state }
        return group === 'site' ? whySiteUnproven(records, epoch) : whyHomeUnproven(records, epoch)
      },
      isComplete: (group) =>
        !isUnheard(agreement[group].state, self) &&
        this.#placedHere().every(({ id }) => this.vms.grantOf(id) !== undefined),
      moving: () => this.#placedHere().flatMap(({ id, move }) => (move === undefined ? [] : [id])),
      changed,
    }
  }

  #readPosition(group: 'mesh' | 'site', done: Done<LogPosition>): void {
    const { [group]: log } = this.#deps.agreement
    this.#deps.rpc.callLocal('raft.read', { group: log.name }, (outcome) =>
      done(
        outcome.ok
          ? ok({ index: outcome.value.index, generation: outcome.value.generation ?? log.generation })
          : outcome,
      ),
    )
  }

  #placedHere(): SiteVm[] {
    const { vms } = this.#deps.agreement.site.state
    return Object.values(vms).filter(({ host }) => host === this.#identity.peer)
  }

  /**
   * Whether the named VM, on which another VM depends, is not seen ready (`readyWhen` of its spec). Nothing waits for
   * a VM that is barred from starting.
   */
  #isUnmet(name: string): boolean {
    const vm = Object.values(this.#deps.agreement.site.state.vms).find((each) => each.name === name)
    if (vm === undefined || specOf(vm).barred !== undefined) return false
    const { health, readyWhen } = specOf(vm)
    if (readyWhen === 'done') return vm.wanted === 'running'
    const seen =
      vm.host === this.#identity.peer
        ? { state: this.vms.runs(vm.id) ? 'running' : 'stopped', health: this.health.markOf(vm.id) }
        : this.#deps
            .observation()
            .sample(vm.host)
            ?.sample.vms.find(({ id }) => id === vm.id)
    const isChecked = readyWhen === 'healthy' && health !== undefined
    return seen?.state !== 'running' || (isChecked && seen.health?.state !== 'healthy')
  }

  /**
   * Returns the epoch of a record that ends older grants. That record says that the VM belongs to another site, or that
   * another host of this site has deleted it.
   */
  #endedUnder(vm: VmId): Epoch | undefined {
    const { mesh, site } = this.#deps.agreement
    const home = homeOf(mesh.state, vm)
    const isElsewhere = home.site !== this.#identity.site && mesh.state.homes[vm] !== undefined
    return isElsewhere ? home.epoch : deletedUnder(site.state, vm)
  }
}

/** Returns the images from which a VM's disks were made, or will be made at its next start. */
const imagesNamedBy = (grant: Grant): ImageId[] =>
  imagesOf([
    ...contentOf(grant.disks, grant.origin),
    ...sourcesIn(specOf(grant)),
    ...(grant.renewal?.disks ?? []),
  ])
