/**
 * Builds the reports that this peer publishes without Raft: a sample of its host for its site, and as the site's leader
 * a digest of the site for the mesh.
 */
import { printEpoch } from '../../protocols/epoch.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import {
  DIGEST_VMS_MAX,
  IDLE_LINKS_SITES_MAX,
  JOB_TEXT_MAX,
  DISK_RESERVE_SHARE,
  SAMPLE_JOBS_MAX,
  SAMPLE_VMS_MAX,
} from '../../protocols/limits.ts'
import type {
  Digest,
  FailedCheck,
  PoolFault,
  Sample,
  StoreDamage,
  LimitedPool,
  UnmountedPool,
  WriteFault,
} from '../../protocols/telemetry/messages.ts'
import type { PoolState } from '../drivers/disks.ts'
import { shortened } from '../base/text.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import { countBy, totalsOf } from './vm-facts.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { DiskHistory, LoadHistory } from './history/history.ts'
import type { Vms } from '../reconcile/vms.ts'
import { recommendationOf } from '../placement/policy/advice.ts'
import { peersOfSite } from '../state/mesh.ts'
import { agreedSpec } from '../state/vm-spec.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { MachineUsage } from '../drivers/guests.ts'
import type { HostFacts } from './history/host-facts.ts'
import { joinLinks, type SiteLink } from './link-meter.ts'
import type { SiteTraffic } from './site-traffic.ts'
import type { RouterFault, Routers } from '../drivers/network/router.ts'
import { MARK_ROWS, marksOf, type VmMarks } from '../vm/vm-marks.ts'
import { DISK_ALARMS } from './history/disk-trend.ts'
import { fleetReports } from '../state/fleets/site-fleets.ts'
import { inProject, projectOf } from '../state/access/projects.ts'
import { runOf } from '../vm/runtimes.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { BugMark, Bugs } from '../base/events/bugs.ts'
import type { SiteVm } from '../state/site.ts'
import { placedIn } from '../state/fleets/fleet-vms.ts'
import type { JobView } from '../rpc/views.ts'
import type { Cause } from '../../protocols/causes.ts'

/** The fields that order reports. `life` rises with each start of this peer, provided that its wall clock is right. */
export type Header = Pick<Sample, 'life' | 'sequence' | 'wallMs'>

type Sampled = {
  readonly agreement: Agreement
  readonly bugs: Pick<Bugs, 'mark'>
  readonly damage: () => StoreDamage | undefined
  readonly loadHistory: Pick<LoadHistory, 'disk'>
  readonly jobs: { list(): JobView[] }
  readonly traffic: Pick<SiteTraffic, 'report'>
  readonly vms: Vms
}

export function ownSample(
  { alerts, identity, version }: Pick<NodeConfig, 'alerts' | 'identity' | 'version'>,
  {
    host,
    drivers,
    routers,
  }: { readonly host: HostFacts; readonly drivers: Drivers; readonly routers: Routers },
  { agreement: { site }, bugs, damage, loadHistory, jobs, traffic, vms }: Sampled,
  usage: readonly MachineUsage[],
  links: readonly SiteLink[],
  header: Header,
): Sample {
  const grants = vms.grants()
  // A recovered log may place a VM here that this host refuses, and only this host knows why.
  const refused = Object.values(site.generation > 0 ? site.state.vms : {})
    .filter(
      ({ host: placedOn, id }) =>
        placedOn === identity.peer && vms.grantOf(id) === undefined && vms.view(id) !== undefined,
    )
    .map(({ epoch, id, name }) => ({ vm: id, name, epoch }))
  const measured = host.sample()
  const abilities = drivers.abilities()
  const usedBy = new Map(usage.map((each) => [each.vm, each]))
  return {
    author: identity.peer,
    ...header,
    site: identity.site,
    version,
    driver: drivers.guests.accelerator,
    ...(drivers.guests.lacksKvm === true && { lacksKvm: true }),
    ...withFault(routers.faults()[0]),
    ...withBug(bugs.mark()),
    ...withUnknownFolder(drivers.disks.unknownFolder?.()),
    ...withPoolFault(poolFaultOf(drivers, vms)),
    ...withUnmountedPool(unmountedPoolOf(drivers)),
    ...withLimitedPool(limitedPoolOf(drivers)),
    ...withDamage(damage()),
    ...withFailedChecks(host.failedChecks?.()),
    ...measured,
    ...(abilities && { abilities }),
    links: [...links],
    traffic: traffic.report(),
    ...trendOf(loadHistory.disk()),
    ...(alerts !== undefined && { alerts: true }),
    vmsTotal: grants.length,
    vmsRunning: grants.filter(({ vm }) => vms.runs(vm)).length,
    vms: [...grants, ...refused].slice(0, SAMPLE_VMS_MAX).map(({ vm, name, epoch }) => {
      const view = vms.view(vm)
      const used = usedBy.get(vm)
      return {
        id: vm,
        name,
        state: view?.state ?? 'unknown',
        epoch: printEpoch(epoch),
        why: shortened(view?.why ?? '', 200),
        ...marksOf(view),
        cpuSeconds: used?.cpuSeconds ?? 0,
        memoryBytes: used?.memoryBytes ?? 0,
        diskReadBytes: used?.diskReadBytes ?? 0,
        diskWrittenBytes: used?.diskWrittenBytes ?? 0,
      }
    }),
    jobs: jobs
      .list()
      .slice(0, SAMPLE_JOBS_MAX)
      .map((job) => JSON.stringify(job))
      .filter((text) => text.length <= JOB_TEXT_MAX),
  }
}

export const withFault = (routerFault: RouterFault | undefined): { routerFault?: RouterFault } =>
  routerFault === undefined ? {} : { routerFault: { network: routerFault.network, why: routerFault.why } }

export const withBug = (bug: BugMark | undefined): { bug?: BugMark } => (bug === undefined ? {} : { bug })

export const withUnknownFolder = (folder: string | undefined): { unknownDisksFolder?: string } =>
  folder === undefined ? {} : { unknownDisksFolder: folder }

export const withWriteFault = (writeFault: WriteFault | undefined): { writeFault?: WriteFault } =>
  writeFault === undefined ? {} : { writeFault }

export const withPoolFault = (poolFault: PoolFault | undefined): { poolFault?: PoolFault } =>
  poolFault === undefined ? {} : { poolFault }

export const withUnmountedPool = (
  unmountedPool: UnmountedPool | undefined,
): { unmountedPool?: UnmountedPool } => (unmountedPool === undefined ? {} : { unmountedPool })

export function unmountedPoolOf({ disks }: Pick<Drivers, 'disks'>): UnmountedPool | undefined {
  const pool = disks.pools?.().find(({ away, shares }) => away === undefined && Boolean(shares?.mark))
  return pool?.shares && { pool: pool.name, path: pool.path, ...pool.shares }
}

export const withLimitedPool = (limitedPool: LimitedPool | undefined): { limitedPool?: LimitedPool } =>
  limitedPool === undefined ? {} : { limitedPool }

export function limitedPoolOf({ disks }: Pick<Drivers, 'disks'>): LimitedPool | undefined {
  const pool = disks.pools?.().find(({ away, lacks }) => away === undefined && lacks !== undefined)
  return pool?.lacks && { pool: pool.name, path: pool.path, lacks: [...pool.lacks] }
}

export const withDamage = (damage: StoreDamage | undefined): { damage?: StoreDamage } =>
  damage === undefined ? {} : { damage }

export const withFailedChecks = (failedChecks: FailedCheck[] = []): { failedChecks?: FailedCheck[] } =>
  failedChecks.length === 0 ? {} : { failedChecks }

export function poolFaultOf(
  { disks, poolOf }: Pick<Drivers, 'disks' | 'poolOf'>,
  vms: Pick<Vms, 'grants'>,
): PoolFault | undefined {
  const pools = disks.pools?.() ?? []
  const isFull = ({ freeBytes, hasChunks, hasDisks, totalBytes }: PoolState): boolean =>
    (hasChunks || hasDisks) && freeBytes < totalBytes * DISK_RESERVE_SHARE
  const pool = pools.find(({ away }) => away !== undefined) ?? pools.find(isFull)
  if (pool === undefined) return undefined
  const own = vms
    .grants()
    .filter(({ vm }) => pool.vms.includes(vm) || (poolOf(vm) === pool.name && !disks.has(vm)))
  const stops = [
    ...own.map(({ name }) => name),
    ...(pool.hasChunks ? ['images, recovery points and moves'] : []),
  ]
  const fault = pool.away ?? { why: 'is nearly full', link: '' }
  return { pool: pool.name, path: pool.path, ...fault, stops: shortened(stops.join(', '), 400) }
}

function trendOf(disk: DiskHistory | undefined): Pick<Sample, 'diskTrend'> {
  if (disk === undefined) return {}
  const { daily, fullAtMs, growthBytes } = disk
  return {
    diskTrend: {
      daily: daily.map((share) => Math.round(1_000 * Math.min(1, Math.max(0, share)))),
      ...(growthBytes !== undefined && { growthBytes: Math.round(growthBytes) }),
      ...(fullAtMs !== undefined && { fullMs: Math.max(0, Math.round(fullAtMs)) }),
    },
  }
}

/**
 * Makes a digest smaller for a large mesh. Rounds the measurements to the precision in which they are shown, so that
 * they compress well. Drops links without traffic if the mesh has more than IDLE_LINKS_SITES_MAX sites.
 */
export function coarse({ hosts = [], links = [], ...digest }: Digest, sites: number): Digest {
  const share = (exact: number): number => Math.round(exact * 128) / 128
  // Little free space is rounded more finely, so that the disk does not seem to have none.
  const room = (bytes: number): number => bytes - (bytes % (bytes < 2 ** 30 ? 2 ** 20 : 2 ** 28))
  const shown = links.filter(
    (link) => sites <= IDLE_LINKS_SITES_MAX || link.sentBytesPerS + link.receivedBytesPerS > 0,
  )
  return {
    ...digest,
    links: shown.map(({ rttMs, ...link }) => ({
      ...link,
      ...(rttMs !== undefined && { rttMs: rttMs < 10 ? Math.round(rttMs * 8) / 8 : Math.round(rttMs) }),
    })),
    hosts: hosts.map(({ cpuLoad, diskFreeBytes, memoryUsed, ...host }) => ({
      ...host,
      ...(cpuLoad !== undefined && { cpuLoad: share(cpuLoad) }),
      ...(memoryUsed !== undefined && { memoryUsed: share(memoryUsed) }),
      ...(diskFreeBytes !== undefined && { diskFreeBytes: room(diskFreeBytes) }),
    })),
  }
}

/**
 * Returns, as one string, the parts of a digest whose changes other sites must learn at once. Loads, disks and links
 * follow with the next digest, or on request.
 */
export function factsOf({ alerts, hosts = [], missing, term, versions, vms, ...site }: Digest): string {
  const totals = [site.vmsRunning, site.vmsTotal, site.cpus, site.memoryMiB, site.memoryCommittedMiB]
  const machines = hosts.map((it) => [
    it.id,
    it.driver,
    it.cpus,
    it.memoryMiB,
    it.version,
    it.lacksKvm,
    it.bug?.kind,
    it.routerFault?.network,
    it.unknownDisksFolder,
    it.writeFault?.kind,
    ...(it.poolFault === undefined ? [] : [it.poolFault.pool, it.poolFault.link]),
    ...(it.unmountedPool === undefined ? [] : [it.unmountedPool.pool]),
    ...(it.limitedPool === undefined ? [] : [it.limitedPool]),
    ...(it.damage === undefined ? [] : [it.damage.vms, it.damage.others, it.damage.points[0]]),
    diskAlarms(it, site.wallMs ?? 0),
    ...(it.failedChecks ?? []),
  ])
  return (
    JSON.stringify(
      [alerts, missing, term, site.level, versions, totals, vms, machines, site.recommended],
      lastingFacts,
    ) + JSON.stringify(site.fleets ?? [])
  )
}

/** Returns whether a disk is full, nearly full, or will be full soon. Other sites show each of these as a problem. */
const diskAlarms = (
  { diskFreeBytes = Infinity, diskTrend }: NonNullable<Digest['hosts']>[number],
  wallMs: number,
): boolean[] => [
  diskFreeBytes < DISK_ALARMS.fullBytes,
  diskFreeBytes < DISK_ALARMS.freeBytesMin,
  diskTrend?.fullMs !== undefined,
  (diskTrend?.fullMs ?? Infinity) - wallMs < DISK_ALARMS.dueMs,
]

/**
 * A JSON replacer that removes values that change all the time. A mark's row says which part of it lasts. `why` changes
 * with each attempt, so only its presence counts. For a lasting fault of a copy, a late replica or a VM that is down, other
 * sites choose their advice by `cause`, so there the cause counts. Its `image` may be another one at each attempt.
 * A general cause stands for many reasons, so the words of its `why` count too, without their figures.
 */
function lastingFacts(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const row = MARK_ROWS.get(key)
  if (row?.lasting !== undefined && value !== undefined) return row.lasting(value)
  if (key === 'image') return value !== undefined
  if (key !== 'cause' && key !== 'why') return value
  const { cause, kind, since, state } = this
  const isLasting = since !== undefined || kind === 'late' || state === 'failed' || state === 'stopped'
  if (key === 'cause') return isLasting ? value : undefined
  const isGeneral = ['other', 'unknown', 'host-lacks'].includes((cause as Cause | undefined)?.code ?? 'other')
  if (isLasting && isGeneral && typeof value === 'string') return value.replaceAll(/\S*\d\S*/g, '')
  return value !== undefined
}

/**
 * Whether a host's new report (its sample) changes the summary that its site publishes (the digest) in more than
 * measurements.
 */
export function isNews(before: Sample | undefined, after: Sample): boolean {
  const factsOf = ({
    abilities,
    alerts,
    bug,
    damage,
    failedChecks,
    unknownDisksFolder,
    version,
    vms,
    vmsRunning,
    writeFault,
  }: Sample): string =>
    JSON.stringify(
      [
        abilities?.deviceFaults,
        alerts,
        bug?.kind,
        damage?.vms,
        failedChecks,
        unknownDisksFolder,
        version,
        vmsRunning,
        writeFault?.kind,
        vms.map((vm) => [vm.id, vm.epoch, { state: vm.state, why: vm.why, ...marksOf(vm) }]),
      ],
      lastingFacts,
    )
  return before === undefined || factsOf(before) !== factsOf(after)
}

/** The observations that a digest needs besides the site's Raft state. */
export type Seen = {
  readonly isAlive: (peer: PeerId) => boolean
  readonly stateOf: (vm: VmId, host: PeerId) => Pick<Digest['vms'][number], 'state' | 'why' | keyof VmMarks>
  /** Returns the number of running guests on a host, or 0 for a silent host. */
  readonly running: (host: PeerId) => number
  readonly sampleOf: (peer: PeerId) => Sample | undefined
  readonly versions: string[]
  /** The peers that the site's group misses while it has no leader. Undefined while it has a leader. */
  readonly missing: readonly PeerId[] | undefined
}

export function ownDigest(
  { peer, site }: NodeConfig['identity'],
  agreement: Agreement,
  { isAlive, missing, running, sampleOf, stateOf, versions }: Seen,
  header: Header,
): Digest {
  const peers = peersOfSite(agreement.mesh.state, site)
  const hosts = Object.values(agreement.site.state.hosts)
  const totals = totalsOf(agreement.site.state)
  const all = Object.values(agreement.site.state.vms)
  const counts = countBy(all.map(({ host }) => host))
  const recommended = recommendationOf(agreement.site.state)
  const isDown = ({ host, id, wanted }: SiteVm): boolean =>
    wanted === 'running' && (running(host) === 0 || stateOf(id, host).state !== 'running')
  const fleetsDown = Object.values(agreement.site.state.fleets ?? {})
    .map((fleet) => ({
      name: fleet.name,
      vms: placedIn(agreement.site.state, fleet).filter(({ vm }) => isDown(vm)).length,
    }))
    .filter(({ vms }) => vms > 0)
  return {
    author: peer,
    ...header,
    site,
    term: agreement.site.status().term,
    level: FEATURE_LEVEL,
    versions,
    peers: peers.length,
    peersAlive: peers.filter(isAlive).length,
    ...(peers.some((id) => isAlive(id) && sampleOf(id)?.alerts === true) && { alerts: true }),
    ...totals,
    ...(recommended && { recommended }),
    ...(agreement.site.state.fleets && { fleets: fleetReports(agreement.site.state) }),
    ...(fleetsDown.length > 0 && { fleetsDown }),
    ...(missing && { missing: [...missing] }),
    vmsTotal: all.length,
    vmsRunning: hosts.reduce((sum, { id }) => sum + running(id), 0),
    links: joinLinks(peers.filter(isAlive).flatMap((each) => sampleOf(each)?.links ?? [])),
    vms: all
      .toSorted((a, b) => (a.id < b.id ? -1 : 1))
      .slice(0, DIGEST_VMS_MAX)
      .map((vm) => {
        const { cpus, memoryMiB } = agreedSpec(vm)
        const { cause, why, ...seen } = stateOf(vm.id, vm.host)
        const isAsWanted = seen.state === vm.wanted && !vm.deleting && !seen.slow
        return {
          id: vm.id,
          name: vm.name,
          host: vm.host,
          ...inProject(projectOf(vm)),
          ...runOf(specOf(vm)),
          hostName: nameOfHost(agreement, vm.host),
          epoch: printEpoch(vm.epoch),
          wanted: vm.wanted,
          ...seen,
          ...(!isAsWanted && why && { why: shortened(why, 200), ...(cause && { cause }) }),
          ...(!isAsWanted && vm.move && { job: vm.move.m }),
          ...(vm.deleting && { deleting: true }),
          cpus,
          memoryMiB,
        }
      }),
    hosts: hosts.map(({ id, driver, cpus, memoryMiB }) => {
      const sample = sampleOf(id)
      return {
        id,
        driver,
        cpus,
        memoryMiB,
        vms: counts.get(id) ?? 0,
        ...(sample && {
          version: sample.version,
          cpuLoad: sample.cpuLoad,
          memoryUsed: Math.min(1, sample.memoryUsedBytes / Math.max(1, sample.memoryTotalBytes)),
          diskFreeBytes: sample.diskFreeBytes,
          diskTotalBytes: sample.diskTotalBytes,
          ...(sample.diskTrend && { diskTrend: sample.diskTrend }),
          ...(sample.lacksKvm === true && { lacksKvm: true }),
          ...withFault(sample.routerFault),
          ...withBug(sample.bug),
          ...withUnknownFolder(sample.unknownDisksFolder),
          ...withWriteFault(sample.writeFault),
          ...withPoolFault(sample.poolFault),
          ...withUnmountedPool(sample.unmountedPool),
          ...withLimitedPool(sample.limitedPool),
          ...withDamage(sample.damage),
          ...withFailedChecks(sample.failedChecks),
        }),
      }
    }),
  }
}

/**
 * Returns a host's name. The site's log is tried first, because it has the names even while the mesh's log is empty on
 * this peer.
 */
const nameOfHost = ({ mesh, site }: Agreement, host: PeerId): string =>
  site.state.hosts[host]?.name ??
  mesh.state.peers[host]?.name ??
  mesh.state.removed?.[host]?.name ??
  host.slice(-8).toLowerCase()
