/** Fills the views of views.ts from the state of this peer. Values that came by gossip have an age. */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { FOLLOW_ADRIFT_MS, STALE_MS } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import { isVoter, votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Digest } from '../../../protocols/telemetry/messages.ts'
import { compare } from '../../base/collections.ts'
import { isLoopback } from '../../base/config/loopback.ts'
import { rivalsOf } from '../../cluster/agreement/rival-generations.ts'
import type { Group } from '../../cluster/raft/group.ts'
import { describeHalt } from '../../cluster/raft/open-log.ts'
import { answerWith } from '../../observation/missed-digests.ts'
import {
  withBug,
  withDamage,
  withFault,
  poolFaultOf,
  withFailedChecks,
  withPoolFault,
  withUnknownFolder,
  withLimitedPool,
  limitedPoolOf,
  withUnmountedPool,
  unmountedPoolOf,
  withWriteFault,
} from '../../observation/own-reports.ts'
import { countBy, totalsOf } from '../../observation/vm-facts.ts'
import type { GroupView, JobView, PeerView, SiteView, StatusView, TokenView } from '../../rpc/views.ts'
import type { GroupName } from '../../state/genesis.ts'
import { hasEnded, type MeshState, peersOfSite, siteNamed } from '../../state/mesh.ts'
import { reservedAt } from '../../state/pair-status.ts'
import { isWitness } from '../../state/site.ts'
import { agreedSpec } from '../../state/vm-spec.ts'
import { refreshLoad } from '../../toolkit/fresh-load.ts'
import { findPeer, nameOfPeer, namingPeers } from '../../toolkit/lookup.ts'
import { showMetering } from './metering.ts'
import { isUnaccepted } from './signers.ts'
import { type Limits, limitsOfNewSite } from '../../state/access/site-rights.ts'
import { ALL_RIGHTS } from '../../state/access/rights.ts'
import { exceedsSponsor } from '../../state/access/operator-tokens.ts'
import { expiryText } from './viewer-tokens.ts'
import type { Context, Handlers } from './context.ts'
import { wasReplaced } from '../../../storage/raft-salvage.ts'
import { hostState, hostStatus } from '../../observation/host-status.ts'

/** The uptime after which a peer that this peer has never heard from counts as silent. */
const HEARING_MS = 30_000

export const VIEWS = {
  *'peer.list'(context, { params }) {
    yield* refreshLoad(context, params.fresh ? Object.keys(context.agreement.mesh.state.sites) : [])
    return showPeers(context)
  },
  *'peer.show'(context, { params }) {
    const { id, siteId } = must(findPeer(context, params.name))
    yield* refreshLoad(context, [siteId])
    return showPeer(context, id)
  },
  'site.list': showSites,
  'token.list': showTokens,
  'raft.list': (context) => [...showGroups(context), ...showCopies(context)],
  /** Returns the steps that the VMs of this host need to reach their desired state. */
  'vm.plan': ({ vms }) => vms.plans(),
  'digests.fresh': ({ observation }) => answerWith(observation.freshDigest()),
  'digests.read': ({ observation }, { params }) => answerWith(observation.forwardable(params.sites)),
} satisfies Handlers

/** Returns the wall-clock time at which a peer stopped answering, or `undefined` while the peer answers. */
function silentSince(context: Context, id: PeerId): number | undefined {
  const { observation, ports, startedMs } = context
  if (hostStatus(context, id) !== 'unknown') return undefined
  const aliveMs = ports.clock.nowMs() - startedMs
  const unheard = aliveMs > HEARING_MS ? ports.clock.wallMs() - aliveMs : undefined
  return observation.liveness.silent.get(id) ?? unheard
}

const isoOf = (ms: number | undefined): string | null =>
  ms === undefined ? null : new Date(ms).toISOString()

export const showPeer = (context: Context, id: PeerId): PeerView => peerViewer(context)(id)

/**
 * Returns a function that builds the view of a peer. Data that all views share is computed once, because a mesh may
 * have thousands of peers.
 */
function peerViewer(context: Context): (id: PeerId) => PeerView {
  const { agreement, config, observation, ports } = context
  const agreed = agreement.mesh.freshness()
  const vmsOn = countBy(Object.values(agreement.site.state.vms).map(({ host }) => host))
  const roles = rolesIn(context)
  const reserving = Map.groupBy(Object.values(agreement.site.state.vms), reservedAt)
  return (id) => {
    const peer = agreement.mesh.state.peers[id]
    const self = id === config.identity.peer
    const isNear = self || peer?.site === config.identity.site
    const seen = isNear ? observation.sample(id) : undefined
    const sample = seen?.sample
    const told = isNear ? undefined : digested(context, id, peer?.site ?? '')
    // The last report of a sleeping host does not become stale. Only its load is left out.
    const isAsleep = observation.liveness.isAsleep(id)
    const ageMs = Math.max(
      self || isAsleep ? 0 : (seen?.ageMs ?? told?.ageMs ?? 0),
      agreed.stale ? agreed.ageMs : 0,
    )
    const isLate = !self && !isAsleep && (seen === undefined ? told?.stale === true : seen.ageMs > STALE_MS)
    const host = agreement.site.state.hosts[id] ?? told
    const reservedMiB = (reserving.get(id) ?? []).reduce((sum, vm) => sum + agreedSpec(vm).memoryMiB, 0)
    const sampledMiB = sample && Math.round(sample.memoryTotalBytes / 1024 ** 2)
    return {
      id,
      name: peer?.name ?? (self ? config.identity.peerName : id.slice(-8)),
      site: agreement.mesh.state.sites[peer?.site ?? '']?.name ?? (self ? config.identity.siteName : ''),
      self,
      state: self ? 'alive' : observation.liveness.stateOf(id),
      connected: self || observation.liveness.reaches(id),
      path: self ? null : (ports.transport.path(id) ?? null),
      rttMs: self ? 0 : (ports.transport.rttMs(id) ?? null),
      addresses: peer?.addresses ?? (self ? ports.transport.addresses() : []),
      driver: self ? ports.drivers.guests.accelerator : (host?.driver ?? sample?.driver ?? ''),
      ...((self ? ports.drivers.guests : (sample ?? told))?.lacksKvm === true && { lacksKvm: true }),
      ...withFault(self ? ports.routers.faults()[0] : (sample ?? told)?.routerFault),
      ...withUnknownFolder(
        self ? ports.drivers.disks.unknownFolder?.() : (sample ?? told)?.unknownDisksFolder,
      ),
      ...withWriteFault(self ? observation.writes.fault : (sample ?? told)?.writeFault),
      ...withPoolFault(self ? poolFaultOf(ports.drivers, context.vms) : (sample ?? told)?.poolFault),
      ...withUnmountedPool(self ? unmountedPoolOf(ports.drivers) : (sample ?? told)?.unmountedPool),
      ...withLimitedPool(self ? limitedPoolOf(ports.drivers) : (sample ?? told)?.limitedPool),
      ...withDamage(self ? context.retention.damageReport() : (sample ?? told)?.damage),
      ...withFailedChecks(self ? ports.host.failedChecks?.() : (sample ?? told)?.failedChecks),
      ...withBug(self ? context.bugs.mark() : (sample ?? told)?.bug),
      ...(isWitness(host) && { witness: true }),
      cpus: host?.cpus ?? sample?.cpus ?? 0,
      memoryMiB: host?.memoryMiB ?? sampledMiB ?? 0,
      ...(reservedMiB > 0 && { memoryReservedMiB: reservedMiB }),
      cpuLoad: sample?.cpuLoad ?? told?.cpuLoad ?? null,
      memoryUsed:
        sample === undefined
          ? (told?.memoryUsed ?? null)
          : sample.memoryUsedBytes / Math.max(1, sample.memoryTotalBytes),
      diskFreeBytes: sample?.diskFreeBytes ?? told?.diskFreeBytes ?? null,
      ...showDisk(sample ?? told),
      vms: isNear ? (vmsOn.get(id) ?? 0) : (told?.vms ?? 0),
      version: self ? config.version : (sample?.version ?? told?.version ?? ''),
      labels: agreement.site.state.hosts[id]?.labels ?? (self ? { ...config.labels } : {}),
      draining: peer?.draining ?? false,
      ...(peer?.admitted && { joinedAt: new Date(peer.admitted.atMs).toISOString() }),
      ...(isUnaccepted(context, id) && { unaccepted: true }),
      roles: roles(id),
      reported: host !== undefined || sample !== undefined,
      outOfSightSince: isoOf(silentSince(context, id)),
      ageMs: Math.round(ageMs),
      stale: agreed.stale || isLate,
      ...(isAsleep && { cpuLoad: null, memoryUsed: null, path: null, rttMs: null }),
      ...(agreement.site.state.sleep?.[id] && { wakeTested: agreement.site.state.sleep[id].isTested }),
    }
  }
}

function showDisk(
  reported: Partial<Pick<DigestedHost, 'diskFreeBytes' | 'diskTotalBytes' | 'diskTrend'>> | undefined,
): Pick<PeerView, 'diskBytes' | 'diskUsedDaily' | 'diskGrowthBytes' | 'diskFullAt'> {
  const { diskFreeBytes, diskTotalBytes = 0, diskTrend } = reported ?? {}
  const { daily = [], fullMs, growthBytes } = diskTrend ?? {}
  const used =
    diskFreeBytes === undefined || diskTotalBytes === 0 ? [] : [1_000 * (1 - diskFreeBytes / diskTotalBytes)]
  return {
    diskBytes: diskTotalBytes === 0 ? null : diskTotalBytes,
    diskUsedDaily: [...daily, ...used].map((thousandths) => Math.round(thousandths) / 10),
    diskGrowthBytes: growthBytes ?? null,
    diskFullAt: fullMs === undefined ? null : new Date(Math.min(fullMs, 8.64e15)).toISOString(),
  }
}

type DigestedHost = NonNullable<Digest['hosts']>[number] & { readonly ageMs: number; readonly stale: boolean }

/** Returns the entry for one peer in another site's digest. */
function digested({ observation }: Context, id: PeerId, site: string): DigestedHost | undefined {
  const seen = observation.digest(site)
  const host = seen?.digest.hosts?.find((each) => each.id === id)
  return seen && host && { ...host, ageMs: seen.ageMs, stale: seen.stale }
}

export const showPeers = (context: Context): PeerView[] =>
  Object.keys(context.agreement.mesh.state.peers)
    .map(peerViewer(context))
    .toSorted((a, b) => compare(a.site, b.site) || compare(a.name, b.name))

export function showSites(context: Context): SiteView[] {
  const { agreement, config, observation } = context
  const { mesh } = agreement
  const copies = new Map(showCopies(context).map((copy) => [copy.group, copy]))
  const peers = Map.groupBy(Object.values(mesh.state.peers), ({ site }) => site)
  return Object.values(mesh.state.sites)
    .toSorted((a, b) => compare(a.name, b.name))
    .map(({ id, limits, name }) => {
      const own = peers.get(id) ?? []
      const self = id === config.identity.site
      const alive = own.filter((peer) => hostState(context, peer.id) === 'alive').length
      const awake = own.filter((peer) => !observation.liveness.isAsleep(peer.id))
      const silent = awake.map((peer) => silentSince(context, peer.id))
      const isOut = silent.length > 0 && silent.every((ms) => ms !== undefined)
      const base = {
        id,
        name,
        self,
        peers: own.length,
        peersAlive: alive,
        ...(awake.length < own.length && { peersAsleep: own.length - awake.length }),
        ...(limits && { limited: showLimits(mesh.state, limits) }),
        ...showMetering(context, id),
        outOfSightSince: isoOf(isOut ? Math.max(...silent) : undefined),
        missingVoters: self
          ? agreement.site.contact.missing().map((peer) => nameOfPeer(context, peer))
          : missingOf(context, own, copies.get(`site/${name}`), observation.digest(id)?.digest.missing),
      }
      if (self) {
        const { memoryCommittedMiB, memoryMiB } = totalsOf(agreement.site.state)
        const memory = { memoryMiB, memoryCommittedMiB }
        const age = agreedAge(context, 'site')
        return {
          ...base,
          ...ownVms(context),
          ...memory,
          versions: observation.versions(),
          reported: true,
          ...age,
        }
      }
      const seen = observation.digest(id)
      // The last report of a lost site still has the VMs that were recovered elsewhere.
      const recovered = (seen?.digest.vms ?? []).filter(({ id: vm }) => {
        const move = mesh.state.moves[vm]
        return move?.recovered !== undefined && move.from === id
      })
      return {
        ...base,
        vms: (seen?.digest.vmsTotal ?? 0) - recovered.length,
        vmsRunning:
          (seen?.digest.vmsRunning ?? 0) - recovered.filter(({ state }) => state === 'running').length,
        memoryMiB: seen?.digest.memoryMiB ?? 0,
        memoryCommittedMiB: seen?.digest.memoryCommittedMiB ?? 0,
        versions: seen?.digest.versions ?? [],
        reported: seen !== undefined,
        ...(seen?.digest.missing && { leaderless: true }),
        ageMs: seen?.ageMs ?? 0,
        // A site without peers is never stale, because nothing at that site can change.
        stale: own.length > 0 && (seen?.stale ?? true),
      }
    })
}

/** Returns the view of a limited site's rights, or `undefined` for a trusted site. */
export function showLimits({ networks }: MeshState, limits: Limits | undefined): SiteView['limited'] {
  return (
    limits && {
      grants: [...limits.grants],
      networks: limits.networks.flatMap((id) => networks?.[id]?.name ?? []),
    }
  )
}

/** Counts the VMs of this site. */
function ownVms({ agreement, observation }: Context): { vms: number; vmsRunning: number } {
  const { vms } = agreement.site.state
  const hosts = new Set(Object.values(vms).map(({ host }) => host))
  const running = [...hosts].map((host) => observation.running(host) ?? 0)
  return { vms: Object.keys(vms).length, vmsRunning: running.reduce((sum, each) => sum + each, 0) }
}

/** Returns the age of a group's replicated state. The age is 0 for as long as this peer hears from a leader. */
export function agreedAge({ agreement }: Context, which: GroupName): { ageMs: number; stale: boolean } {
  const { ageMs, stale } = agreement[which].freshness()
  return { ageMs: stale ? Math.round(ageMs) : 0, stale }
}

/** Returns the views of the two groups that this peer belongs to. */
export function showGroups(context: Context): GroupView[] {
  const { agreement } = context
  return (['mesh', 'site'] as const).map((which) => {
    const group = agreement[which]
    const { configuration, role } = group.status()
    const outsider = configuration.learners.includes(group.member) ? 'learner' : 'outside'
    const passive = isVoter(configuration, group.member) ? 'follower' : outsider
    return {
      ...showGroup(context, group, agreement[which].freshness(), group.contact.missing()),
      role: role === 'follower' ? passive : role,
    }
  })
}

/**
 * Returns the missing voters of another site. They come from the site's own report, or else from the copy of its log
 * that this peer may keep.
 */
function missingOf(
  context: Context,
  peers: readonly { readonly id: PeerId; readonly name: string }[],
  copy: GroupView | undefined,
  reported: readonly PeerId[] | undefined,
): string[] {
  if (reported !== undefined && reported.length > 0) return reported.map((peer) => nameOfPeer(context, peer))
  const voters = copy?.voters ?? []
  const silent = peers.filter(
    ({ id, name }) => voters.includes(name) && context.observation.liveness.silent.get(id) !== undefined,
  )
  return 2 * silent.length >= voters.length ? silent.map(({ name }) => name) : []
}

/**
 * Returns the views of other sites' groups whose log this peer copies. This peer leads such a group only after a
 * recovery from that copy.
 */
const showCopies = (context: Context): GroupView[] =>
  context.copies.all().map((group) => {
    // The age is capped at this peer's uptime, because the peer knows of no contact before its start.
    const aliveMs = context.ports.clock.nowMs() - context.startedMs
    const ageMs = Math.min(context.following.followed(group.name).ageMs, aliveMs)
    const { configuration, role } = group.status()
    const isMember = isVoter(configuration, group.member)
    return {
      ...showGroup(context, group, { ageMs, stale: ageMs > FOLLOW_ADRIFT_MS }, []),
      role: isMember ? role : 'copy',
    }
  })

function showGroup(
  context: Context,
  group: Pick<
    Group<unknown, never>,
    'name' | 'generation' | 'rival' | 'leader' | 'level' | 'halted' | 'unwritable' | 'opened' | 'status'
  >,
  { ageMs, stale }: { readonly ageMs: number; readonly stale: boolean },
  missing: readonly PeerId[],
): Omit<GroupView, 'role'> {
  const { term, configuration, commit, applied, lastIndex, snapshotIndex } = group.status()
  const { source } = context.following.followed(group.name)
  const mesh = context.agreement.mesh.state
  return {
    group: group.name,
    generation: group.generation,
    term,
    ...namingPeers(context, {
      leader: group.leader,
      source,
      voters: configuration.voters.map(peerOf),
      learners: configuration.learners.map(peerOf),
      missing,
    }),
    commit,
    applied,
    lastIndex,
    snapshotIndex,
    unwritable: group.unwritable === undefined ? '' : describeFailure(group.unwritable),
    damaged: showDamage(group.opened),
    level: group.level,
    halted: group.halted === undefined ? '' : describeHalt(group.name, group.halted),
    rivals: rivalsOf(mesh, group, siteNamed(mesh, group.name.slice('site/'.length))?.id ?? ''),
    lag: Math.max(0, commit - applied),
    ageMs: Math.round(ageMs),
    stale,
  }
}

function showDamage({ how, why, reason }: Group<unknown, never>['opened']): string {
  if (how === 'rebuilt' || how === 'quarantined')
    return wasReplaced({ why }) ? '' : `${how} at this start: ${why}`
  if (reason === undefined || wasReplaced(reason)) return ''
  return `quarantined at ${new Date(reason.atMs).toISOString()}: ${reason.why}`
}

/** Returns a function that lists a peer's roles in the two groups of this peer. */
function rolesIn({ agreement }: Context): (id: PeerId) => string[] {
  const groups = [agreement.mesh, agreement.site].map((group) => {
    const { configuration } = group.status()
    const voters = new Set(votersOf(configuration).map(peerOf))
    return {
      name: group.name,
      leader: group.leader,
      voters,
      learners: new Set(configuration.learners.map(peerOf)),
    }
  })
  return (id) =>
    groups.flatMap(({ leader, learners, name, voters }) => {
      if (voters.has(id)) return [`${leader === id ? 'leader' : 'voter'} ${name}`]
      return learners.has(id) ? [`learner ${name}`] : []
    })
}

export function showTokens(context: Context): TokenView[] {
  const { agreement, observation } = context
  const agreed = agreedAge(context, 'mesh')
  const { nowMs } = observation.time()
  const viewers = Object.values(agreement.mesh.state.viewerTokens ?? {}).map((token): TokenView => ({
    id: token.id,
    role: 'viewer',
    name: token.name,
    site: '',
    expiresAt: expiryText(token.expiresMs),
    state: token.isRevoked === true ? 'revoked' : hasEnded(token, nowMs) ? 'expired' : 'open',
    usedBy: '',
    ...namingPeers(context, { madeBy: token.issuer }),
    ...agreed,
  }))
  const { operators, tokens } = agreement.mesh.state
  const stateOf = (token: (typeof tokens)[string]): TokenView['state'] => {
    if (token.state !== 'open') return token.state
    if (exceedsSponsor(agreement.mesh.state, token, agreement.mesh.level)) return 'revoked'
    return token.expiresMs < nowMs ? 'expired' : 'open'
  }
  const joining = Object.values(tokens).map((token): TokenView => ({
    id: token.id,
    role: token.operator === true ? 'operator' : 'peer',
    name: '',
    site: token.rights?.site ?? token.siteName,
    // The log stores no rights for an admin of the whole mesh.
    ...(token.operator === true && { rights: token.rights ?? ALL_RIGHTS }),
    ...(token.limited !== undefined && { limited: token.limited }),
    expiresAt: new Date(token.expiresMs).toISOString(),
    state: stateOf(token),
    ...(token.operator === true
      ? {
          usedBy: operators?.[token.usedBy]?.name ?? token.usedBy.slice(-8),
          ...namingPeers(context, { madeBy: token.issuer }),
        }
      : namingPeers(context, { usedBy: token.usedBy, madeBy: token.issuer })),
    ...agreed,
  }))
  return [...viewers, ...joining].toSorted((a, b) => (a.id < b.id ? 1 : -1))
}

export function showStatus(context: Context): Omit<StatusView, 'problems'> {
  const { config, ports, startedMs } = context
  const peers = showPeers(context)
  const sites = showSites(context)
  const alive = peers.filter(({ state }) => state === 'alive')
  const peersAsleep = peers.filter(({ state }) => state === 'asleep').length
  const reachable = new Set(alive.map(({ site }) => site))
  const groups = showGroups(context)
  const { state: mesh } = context.agreement.mesh
  const { unconfirmed } = context.authority
  const rootGuests = context.vms.rootGuests()
  const traffic = context.traffic.thisMonth()
  return {
    version: config.version,
    mesh: config.identity.mesh,
    peer: config.identity.peerName,
    peerId: config.identity.peer,
    site: config.identity.siteName,
    ...showMetering(context, config.identity.site),
    ...(mesh.newSites && { newSites: showLimits(mesh, mesh.newSites) }),
    newLimitedSites: showLimits(mesh, limitsOfNewSite(mesh)),
    ...(unconfirmed && { unconfirmedRecovery: unconfirmed }),
    ready: context.isReady(),
    removed: context.removal.text() ?? '',
    folder: showFolder(context),
    driver: ports.drivers.guests.accelerator,
    uptimeMs: Math.round(ports.clock.nowMs() - startedMs),
    groups,
    ageMs: Math.max(...groups.map(({ ageMs }) => ageMs)),
    stale: groups.some(({ stale }) => stale),
    peers: peers.length,
    peersAlive: alive.length,
    ...(peersAsleep > 0 && { peersAsleep }),
    vms: sites.reduce((sum, { vms }) => sum + vms, 0),
    // Sites with a stale report are left out, because their VMs may not be running any more.
    vmsRunning: sites.reduce(
      (sum, { self, stale, vmsRunning }) => sum + (self || !stale ? vmsRunning : 0),
      0,
    ),
    jobsRunning: showJobs(context).filter(({ state }) => state === 'running').length,
    cutOffFrom: [...new Set(peers.map(({ site }) => site))].filter((site) => !reachable.has(site)),
    clockAheadMs: context.observation.clockAheadMs() ?? null,
    room: context.retention.quota.view(),
    traffic: { ...traffic, forecastBytes: traffic.forecastBytes ?? null },
    http: config.http.url,
    httpReaders: readersOf(context),
    httpProblem: config.http.problem(),
    ...(rootGuests.length > 0 && { rootGuests }),
    loopFailures: [...context.loops.failures()].flatMap(([loop, last]) => {
      if (last === undefined) return []
      const { atMs, code, count, isFailing, why } = last
      return { loop, code, why, at: new Date(atMs).toISOString(), count, failing: isFailing }
    }),
  }
}

function readersOf({ config }: Context): StatusView['httpReaders'] {
  const { tokens, url } = config.http
  if (url === '') return 'nobody'
  if (tokens === 'required') return 'tokens'
  return isLoopback(new URL(url).hostname) ? 'this-host' : 'everyone'
}

/**
 * Returns the state of the data folder. A replaced folder is shown as `replaced` instead of `bound` until the groups
 * have confirmed its VMs.
 */
function showFolder({ binding, unconfirmedGrants }: Context): StatusView['folder'] {
  const catchingUp = unconfirmedGrants.whyCatchingUp()
  return catchingUp === undefined ? binding.view() : { state: 'replaced', why: catchingUp }
}

/** Returns the jobs of this peer, and the jobs that the other peers of its site have published. */
export function showJobs(context: Context): JobView[] {
  const { agreement, config, jobs, observation } = context
  const own = jobs.list()
  const known = new Set(own.map(({ id }) => id))
  const others = peersOfSite(agreement.mesh.state, config.identity.site).flatMap((peer) => {
    const seen = peer === config.identity.peer ? undefined : observation.sample(peer)
    if (seen === undefined) return []
    return seen.sample.jobs.flatMap((text): JobView[] => {
      const job = parseJob(text)
      return job === undefined || known.has(job.id) ? [] : [{ ...job, ageMs: seen.ageMs }]
    })
  })
  return [...own, ...others].toSorted((a, b) => (a.id < b.id ? 1 : -1))
}

function parseJob(text: string): JobView | undefined {
  try {
    return JSON.parse(text) as JobView
  } catch {
    return undefined
  }
}
