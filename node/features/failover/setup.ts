/** Connects synchronous copies and failover (node/features/failover/pairing/) with the rest of the peer. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { compareEpochs, type Epoch } from '../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { contentOf, type Point } from '../../../protocols/points.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { type Grant, replacedIn } from '../../../storage/records.ts'
import { attempt, cancellable, type Routine, Runner, waitFor } from '../../base/routine.ts'
import { majorityOf } from '../../cluster/agreement/site-majority.ts'
import { WitnessContact } from '../../cluster/agreement/witness-contact.ts'
import { PairHost } from './pairing/host.ts'
import { storeCopy } from '../moves/host/standby-chunks.ts'
import { keepCopy } from '../points/host/orphaned-copies.ts'
import { bothLeases, type Pairs } from './roles.ts'
import { type Dependencies as OfSites, holderOf, siteHostOf } from './between-sites/setup.ts'
import { besideOtherLease } from './leases/shared-fence.ts'
import type { HostPorts, StandbyPorts, Wish } from './pairing/ports.ts'
import { Standby } from './pairing/standby.ts'
import { hostsOf, logsOf } from '../../placement/hosts.ts'
import { placeCopy, whyNoTakeover } from '../../placement/place-copy.ts'
import { readBytes, restoreUserData } from '../points/host/attachments.ts'
import { imagesIn } from '../points/host/holdings.ts'
import { holdersFor } from '../../state/replica-targets.ts'
import type { Ports } from '../../ports.ts'
import { isRemoved, peersOfSite, refusesVms } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { takeoverMark } from '../../vm/protection/takeover.ts'
import { placedBy } from './pairing/paired-vm.ts'
import { whyResting } from '../../state/sleep.ts'
import { tpmFollower } from './pairing/tpm-follower.ts'
import { withSiteArchs } from '../../placement/architectures.ts'
import { hardwareNeeded } from '../../placement/needs.ts'
import { Readiness } from './pairing/readiness.ts'
import { imagesToStart, whyNoStart } from '../../placement/start-needs.ts'
import { heldBy } from '../../state/inventory.ts'
import { volumeIn } from '../../state/volumes.ts'
import { cannotStart } from '../../vm/protection/copy-advice.ts'
import type { Copy } from '../../drivers/pairing.ts'
import { hasLessFree } from '../../observation/history/disk-trend.ts'
import { CANNOT_WRITE, LACKS_FOLDER } from '../../vm/disks-folder.ts'
import { poolIn } from '../../vm/pools.ts'
import type { Pull } from '../images/store/downloads.ts'
import type { Reference } from '../images/store/references.ts'
import type { Retention } from '../images/store/retention.ts'
import { lookUpDisks } from '../../drivers/disks.ts'
import { whyNotServing } from '../../observation/host-status.ts'
import { atHost, because, type Reason } from '../../../protocols/causes.ts'
import { causeOfAbsence } from '../../placement/filters.ts'
import { excessIn, withExcess } from '../../placement/memory-use.ts'
import { CAPACITY, demandOf } from '../../state/capacity.ts'
import { reservedAt } from '../../state/pair-status.ts'

type Dependencies = OfSites & {
  readonly images: { readonly pull: Pull; readonly retention: Retention }
  /** The epoch under which a VM is at home in another site, or was deleted. */
  endedUnder(vm: VmId): Epoch | undefined
}

/**
 * How long the VM's host keeps the recovery point that seeds a copy. The standby keeps the point's images for as long
 * as the copy exists.
 */
const SEED_KEEP_MS = 86_400_000
/**
 * The least free disk space of a usable standby. With less it cannot record a takeover, although its copy may still
 * accept writes to allocated blocks.
 */
const STANDBY_FREE_BYTES_MIN = 1024 ** 2

export function pairsOf(ports: Ports, deps: Dependencies): Pairs {
  const { agreement, self, vms } = deps
  const { copies, links } = ports.drivers.pairing
  const runner = new Runner(ports.clock)
  const shared = {
    ...ports,
    self,
    incarnation: replacedIn(ports.store)?.incarnation ?? 0,
    site: agreement.site,
    propose: agreement.proposeSite.bind(agreement),
    nameOf: (peer: PeerId) => nameOf(deps, peer),
    changed: () => deps.changed(),
  }
  const siteHost = siteHostOf(
    ports,
    deps,
    besideOtherLease(links, () => host),
  )
  const host: PairHost = new PairHost({
    ...shared,
    isReady: () => vms.isStarted && !deps.isBlocked(),
    lacksDisks: (vm) => vms.lacksDisks(vm),
    links: besideOtherLease(links, () => siteHost),
    seed: (vm, done) =>
      runner.run(deps.points.capturer.capture(vm, { cause: 'pair', keepMs: SEED_KEEP_MS }), done),
    spendSeed: (point) => deps.points.holdings.spend(point),
    ...forHost(ports, deps),
  })
  ports.transport.watch((peer, isUp) => {
    if (isUp && agreement.site.state.hosts[peer] !== undefined) host.renew()
  })
  // The standby waits until no grant is being written, because such a grant may belong to a takeover.
  const isReady = (): boolean => vms.isSettled && !deps.isBlocked()
  deps.images.retention.register(() =>
    heldBy(agreement.site.state, self).copies.map((vm) => {
      const needed = imagesToStart(vm, copies.of(vm.id)?.point.disks ?? vm.disks)
      return { kind: 'vm', name: vm.name, images: imagesOf(needed) }
    }),
  )
  const standby = new Standby({
    ...shared,
    isReady,
    copies: { ...copies, remove: (vm, done) => runner.run(removeCopy(ports, deps, vm), done) },
    unpack: (point, done) => runner.run(unpack(ports, point), done),
    followTpms: tpmFollower({ ...shared, copies, rpc: deps.rpc }),
    ...forStandby(ports, deps),
  })
  const markOfProcess = processMarks(ports, deps)
  return {
    host,
    standby,
    siteHost,
    holder: holderOf(ports, deps),
    leases: bothLeases(host, siteHost),
    copies,
    marksOf: (vm) => ({
      ...takeoverMark(vms.grantOf(vm)?.origin, ports.clock.wallMs()),
      copy: host.markOf(vm) ?? markOfProcess(vm),
      siteFailover: siteHost.markOf(vm),
    }),
    references: () => copies.all().map(referenceOf),
  }
}

function referenceOf({ neededImages, outgrown = [], point }: Copy): Reference {
  const images = imagesIn(point).filter((image) => !outgrown.includes(image))
  return { kind: 'point', name: point.name, images: [...images, ...neededImages] }
}

function* removeCopy(ports: Ports, deps: Dependencies, vm: VmId): Routine {
  const { agreement, self, vms } = deps
  const { copies } = ports.drivers.pairing
  const copy = copies.of(vm)
  if (copy !== undefined && mayBeLast(deps, copy)) return yield* keepCopy(ports, copy)
  const record = agreement.site.state.vms[vm]
  const needsUserData = vms.grantOf(vm) !== undefined || record?.host === self || record?.move?.host === self
  if (!needsUserData) yield* attempt(waitFor((done) => ports.userData.remove(vm, done)))
  yield* waitFor((done) => copies.remove(vm, done))
}

function* unpack(ports: Ports, { userData, variables, vm }: Point): Routine<Uint8Array | undefined> {
  const own = yield* attempt(waitFor((done) => ports.userData.get(vm, done)))
  if (!own.ok || own.value === undefined) yield* restoreUserData(ports, vm, userData)
  return yield* readBytes(ports, variables)
}

/**
 * Returns a function that reports a container as out of sync if it was started without `isolation: vm`. A container
 * keeps its isolation until its next start, so it may lack a copy that its spec asks for.
 */
function processMarks({ clock, drivers }: Ports, deps: Dependencies): PairHost['markOf'] {
  const since = new WeakMap<Grant, string>()
  return (vm) => {
    const grant = deps.vms.grantOf(vm)
    if (!grant || drivers.of(vm).pairing || !drivers.namedIn(grant).pairing || !wishOf(deps, grant))
      return undefined
    if (!since.has(grant)) since.set(grant, new Date(clock.wallMs()).toISOString())
    const why = 'it was started without `isolation: vm`; restart or move it'
    return { state: 'out-of-sync', at: '', ...because('needs-restart', why), since: since.get(grant) }
  }
}

/**
 * Returns whether a copy may hold the last state of a VM that went away without its host. Either another site has
 * recovered the VM, or the VM was deleted and has left a volume in this copy.
 */
function mayBeLast({ agreement, site }: Dependencies, { point, vm }: Copy): boolean {
  const home = agreement.mesh.state.homes[vm]
  if (home?.unsafe === true && home.site !== site) return true
  const { vms, volumes = [] } = agreement.site.state
  return (
    vms[vm] === undefined &&
    volumes.some(({ lostWith, name }) => lostWith?.vm === vm && volumeIn(point, name))
  )
}

function forHost(ports: Ports, deps: Dependencies) {
  const { agreement, rpc, self, vms } = deps
  const contact = new WitnessContact(agreement.siteGroup, ports)
  const whySilent = (peer: PeerId): string | undefined =>
    whyNotServing({ agreement, config: { identity: { peer: self } }, observation: deps.observation() }, peer)
  const whyNoDisk = (host: PeerId): Reason | undefined => {
    const sample = host === self ? undefined : deps.observation().sample(host)?.sample
    if (sample?.unknownDisksFolder !== undefined) return because('no-folder', LACKS_FOLDER)
    if (hasLessFree(sample, STANDBY_FREE_BYTES_MIN)) return because('disk-full', 'has a full disk')
    return sample?.writeFault && because('unwritable', CANNOT_WRITE)
  }
  const whyAway = (host: PeerId): Reason | undefined => {
    const why =
      refusesVms(agreement.mesh.state, host) || whyResting(agreement.site.state, host) || whySilent(host)
    return why === undefined ? whyNoDisk(host) : because(causeOfAbsence(logsOf(agreement), host), why)
  }
  return {
    rpc,
    whyAway,
    isRemoved: (host) => isRemoved(agreement.mesh.state, host),
    readinessOf: (vm) => new Readiness({ ...ports, rpc }, vm),
    grants: () => vms.grants(),
    wishOf: (grant) => (ports.drivers.of(grant.vm).pairing ? wishOf(deps, grant) : undefined),
    whyAlone: (vm) =>
      deps.isHandedOver(vm) || vms.isHeld(vm) ? because('temporary', 'it is being moved') : undefined,
    choose(vm, wish, except) {
      const record = agreement.site.state.vms[vm]
      const all = hostsOf(logsOf(agreement), vm).map((host) => {
        const { cause, why = '' } = whyAway(host.id) ?? {}
        const published = { abilities: deps.observation().sample(host.id)?.sample.abilities }
        return { ...host, published, available: why === '', why, cause }
      })
      const hosts = withSiteArchs(all).filter(
        ({ id }) => !except.includes(id) && !isRemoved(agreement.mesh.state, id),
      )
      return record === undefined
        ? because('temporary', 'its site does not know it')
        : placeCopy(record, hosts, wish)
    },
    whyRuledOut(vm, standby) {
      const record = agreement.site.state.vms[vm]
      if (record === undefined) return undefined
      const sample = deps.observation().sample(standby)?.sample
      const abilities = sample?.abilities
      // The hardware is checked again, because the VM may have gained a TPM, for example, since its standby was chosen.
      const lacking = abilities && hardwareNeeded(specOf(record), abilities)
      if (lacking !== undefined) return because('host-lacks', lacking)
      const unable = whyNoStart(record, standby, abilities, logsOf(agreement))
      if (unable !== undefined) return cannotStart(unable)
      // Once the VM is armed, the limit of all containers keeps its memory free.
      const excessMiB = reservedAt(record) === standby ? 0 : excessIn(agreement.site.state, sample)
      if (specOf(record).placement === undefined && excessMiB === 0) return undefined
      const host = hostsOf(logsOf(agreement), vm).find(({ id }) => id === standby)
      const isShort =
        host &&
        CAPACITY.memory(withExcess({ ...host, published: { abilities, excessMiB } }), demandOf(record))
      if (isShort && excessMiB > 0 && specOf(record).failover !== 'manual')
        return because('other', 'the containers of its standby use the memory that it needs')
      const broken = host && whyNoTakeover(record, { ...host, published: { abilities } })
      return broken === undefined ? undefined : because('other', broken)
    },
    whyNoMajority: () =>
      whyNoMajority(deps, (peer) =>
        peer === agreement.site.state.witness ? contact.hears(peer) : whySilent(peer) === undefined,
      ),
  } satisfies Partial<HostPorts>
}

/**
 * Returns why the site would lose its majority after a single failure, or undefined. The site must be able to commit a
 * VM's takeover without the VM's host, and to turn off its automatic failover without the standby.
 */
function whyNoMajority(deps: Dependencies, isUp: (voter: PeerId) => boolean): Reason | undefined {
  const { mesh, site } = deps.agreement
  const voters = votersOf(site.status().configuration).map(peerOf)
  const { hosts, witness } = site.state
  // A witness that was removed from the mesh is excluded, although the site's log still names it.
  const remote = witness === undefined || isRemoved(mesh.state, witness) ? [] : [witness]
  const all = new Set([...voters, ...peersOfSite(mesh.state, deps.site), ...remote])
  const { lacks, silent } = majorityOf(
    [...all].map((peer) => {
      const kind = peer === witness ? 'remote-witness' : isWitness(hosts[peer]) ? 'witness' : 'host'
      return { peer, kind, votes: voters.includes(peer), isUp: voters.includes(peer) && isUp(peer) }
    }),
  )
  const names = (peers: readonly PeerId[]): string => peers.map((peer) => nameOf(deps, peer)).join(', ')
  if (lacks === 'nothing') return undefined
  if (all.size < 3) return because('no-witness', 'its site has no witness')
  if (lacks === 'silent-voters') return atHost(names(silent), because('silent-voter', 'cannot vote now'))
  const drained = [...all].find((peer) => mesh.state.peers[peer]?.draining === true)
  return drained === undefined
    ? because('few-voters', `its site has ${voters.length} of the 3 voters that it needs`)
    : atHost(names([drained]), because('drained', 'is drained, and has no vote'))
}

function wishOf({ agreement, points, self, site }: Dependencies, grant: Grant): Wish | undefined {
  const rule = points.ruleOf(grant)
  if (!isSynchronous(rule) || grant.deleting) return undefined
  const preferred = (rule.replicas ?? []).flatMap((target) => {
    const holders = holdersFor(agreement.mesh.state, target, { site, host: self })
    return holders.ok ? holders.value.filter((peer) => agreement.site.state.hosts[peer] !== undefined) : []
  })
  return { isAutomatic: specOf(grant).failover !== 'manual', preferred }
}

/**
 * Downloads the images of the recovery point from which a standby's copy is made. An existing copy on this host has
 * nearly all of the data, as after a power cut of the VM's host, so only the differences are sent.
 */
function* fetchPoint(
  ports: Ports,
  { agreement, images: { pull, retention } }: Pick<Dependencies, 'agreement' | 'images'>,
  point: Point,
  from: PeerId,
  signal: AbortSignal,
): Routine {
  const use = retention.use(...imagesOf(contentOf(point.disks, point)))
  const isNear = agreement.site.state.hosts[from] !== undefined
  const landings = isNear ? ports.drivers.disks.landings?.(poolIn(point)) : undefined
  for (const each of [use, landings]) signal.addEventListener('abort', () => each?.release())
  const copied = yield* storeCopy(ports.drivers, point.vm)
  try {
    using _copied = retention.use(...copied)
    const disks = point.disks.map((disk, at) => ({ ...disk, like: copied[at] }))
    yield* cancellable(signal, (done) =>
      pull({ images: contentOf(disks, point), holders: [from], land: landings?.land }, () => {}, done),
    )
  } finally {
    retention.discard(copied)
  }
}

function forStandby(ports: Ports, { agreement, images, vms, ...deps }: Dependencies) {
  return {
    fetch(point, from, done) {
      const fetching = new AbortController()
      new Runner(ports.clock).run(
        fetchPoint(ports, { agreement, images }, point, from, fetching.signal),
        done,
      )
      return { release: () => fetching.abort() }
    },
    // The running guest's epoch counts too. After a restore of the data folder, that guest may be the only trace of a
    // takeover.
    highestEpoch: (vm) =>
      [
        agreement.site.state.vms[vm]?.epoch,
        vms.grantOf(vm)?.epoch,
        vms.promiseOf(vm)?.epoch,
        vms.machineOf(vm)?.epoch,
      ]
        .filter((epoch) => epoch !== undefined)
        .toSorted(compareEpochs)
        .at(-1),
    hasGrant: (vm) => vms.grantOf(vm) !== undefined,
    lookUpDisks: (vm) => lookUpDisks(ports.drivers.disks, vm),
    isGone(vm) {
      const record = agreement.site.state.vms[vm]
      const ended = deps.endedUnder(vm)
      if (record === undefined) return ended !== undefined
      // Another site has recovered the VM, and this site's log is about to drop it.
      if (ended !== undefined && compareEpochs(ended, record.epoch) > 0) return true
      const grant = vms.grantOf(vm)
      return (
        grant !== undefined &&
        placedBy(agreement.site.state, grant, deps.self) !== undefined &&
        vms.isAsGranted(vm) &&
        lookUpDisks(ports.drivers.disks, vm) === 'present'
      )
    },
  } satisfies Partial<StandbyPorts>
}

const nameOf = ({ agreement: { mesh, site } }: Dependencies, peer: PeerId): string =>
  site.state.hosts[peer]?.name ?? mesh.state.peers[peer]?.name ?? peer.slice(-8)
