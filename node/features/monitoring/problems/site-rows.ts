/** Defines the problems of whole sites: sites that are cut off, and Raft groups that cannot commit. */
import { listed, shownWithSites } from '../../../base/text.ts'
import type { FleetStatus } from '../../../rpc/operations/rollouts.ts'
import type { GroupView, SiteView, VmView } from '../../../rpc/views.ts'
import { RESULTS } from '../../../state/fleets/fleet-judge.ts'
import type { RecoveredVm } from '../../failover/lost-site/recovered.ts'
import { hasLostGroup, isUndecided } from './absences.ts'
import { forRecovered, RECOVERED_MS, recoveredText, recoveredTitle } from './recovered-sites.ts'
import {
  type Cases,
  isOut,
  type Known,
  mayHold,
  namesOf,
  othersOf,
  placeOf,
  row,
  runningTwinOf,
  siteFor,
  timeOf,
} from './row.ts'
import { isNeededIn, meshVoters } from './trust.ts'

/** The time without a leader after which a group is reported. A normal election takes a few seconds. */
const LEADERLESS_MS = 15_000
/**
 * The time within which a fleet update that cuts its site off is rolled back, given the default deadline and two
 * reboots.
 */
const UPDATE_MS = 30 * 60_000
/** A site's last report needs an explanation if it came this long before the site fell silent. */
const EARLIER_MS = 60_000

export const SITE_ROWS = {
  'own-line': row<SiteView>({
    level: 'act',
    of: (known) => (isAlone(known) ? othersOf(known) : []),
    title: (_, { status }) => `Site ${status.site} is cut off from all others`,
    text: (others, { status, vms }) =>
      `None of the ${others.length} other sites answers: most likely the line of ${status.site}. Its VMs run on${vms.some(({ siteFailover }) => siteFailover?.state === 'waits') ? ', except those that another site may take over' : ''}, and other sites run theirs. If the host that they connect to has a new address, tell them with godwit peer address.`,
    since: ({ outOfSightSince }) => timeOf(outOfSightSince),
    next: () => ['godwit', 'peer', 'list', '-o', 'wide'],
    does: () => 'see the addresses to try',
  }),
  'cut-off-site': row<SiteView>({
    level: 'act',
    of: (known) => (isAlone(known) ? [] : othersOf(known).filter(isOut)),
    title: (sites) =>
      sites.length === 1
        ? `Site ${sites[0].name} is cut off`
        : `${sites.length} sites are cut off: ${namesOf(sites)}`,
    text(sites, known) {
      const fleet = updateOf(known, sites)
      if (fleet === undefined)
        return cutOffText(known, sites) + armedIn(known, sites) + waysBack(known, sites)
      // No failover is advised, because the guests still run at that site and would then run twice.
      return `That began during an update of fleet ${fleet}, which may be the cause. Wait for its deadline: an update that fails is taken back.`
    },
    since: ({ outOfSightSince }) => timeOf(outOfSightSince),
    next: (sites) =>
      sites.length === 1
        ? ['godwit', 'peer', 'list', '--filter', `site=${sites[0].name}`, '-o', 'wide']
        : ['godwit', 'site', 'list'],
    does: (sites) => (sites.length === 1 ? 'see the addresses to try' : 'see when each was last heard'),
  }),
  'undecided-site': row<{
    readonly name: string
    readonly missing: readonly string[]
    readonly ageMs: number
  }>({
    level: 'act',
    of: (known) =>
      [
        ...ownGroup(known, false).map(({ ageMs, missing }) => ({ name: known.status.site, missing, ageMs })),
        ...othersOf(known)
          .filter(isUndecided)
          .map(({ ageMs, missingVoters: missing, name }) => ({
            name,
            missing,
            ageMs: missingMs(known, name, missing) ?? ageMs,
          })),
      ].filter(({ name }) => !hasLostGroup(known, name)),
    title: (sites) =>
      sites.length === 1
        ? `Site ${sites[0].name} cannot change its VMs`
        : `${sites.length} sites cannot change their VMs: ${namesOf(sites)}`,
    text: (sites) =>
      `${sites.length === 1 ? without(sites[0].missing, 'the site') : 'They have no majority.'} VMs that run go on, and each host starts and stops its own; none can be created, changed or moved. If its voters are lost for good, type godwit raft recover --group site/${sites[0].name} on one stopped peer that has its log.`,
    since: ({ ageMs }, { nowMs }) => (ageMs > 0 ? nowMs - ageMs : undefined),
    on: ([{ name }], { peers, status }) =>
      name === status.site ? undefined : peers.find((peer) => peer.site === name && !isOut(peer)),
    next: ([{ name }]) => ['godwit', 'raft', 'health', '--group', `site/${name}`],
    does: () => 'see which host is missing, and which peers have the log',
  }),
  'undecided-mesh': row<GroupView>({
    level: 'watch',
    of: (known) => (isAlone(known) ? [] : ownGroup(known, true)),
    title: () => 'No VM can move between sites, and no host can join',
    text: ([group], known) =>
      `${without(shownWithSites(group).missing, 'the mesh')} Each site goes on by itself.${meshRecoveryOf(known)}`,
    since: ({ ageMs }, { nowMs }) => (ageMs > 0 ? nowMs - ageMs : undefined),
    next: () => ['godwit', 'raft', 'health'],
    does: () => 'see which host is missing',
  }),
  'recovered-site': row<RecoveredVm>({
    level: 'watch',
    of: ({ nowMs, recovered = [] }) =>
      recovered.filter(({ atMs, backMs = 0 }) => nowMs - Math.max(atMs, backMs) < RECOVERED_MS),
    title: recoveredTitle,
    text: recoveredText,
    since: ({ atMs }) => atMs,
    next: (vms, known) => forRecovered(vms, known).next,
    does: (vms, known) => forRecovered(vms, known).does,
  }),
}

/**
 * Returns whether this site is cut off from all other sites. It needs at least two other sites, because with only one,
 * either site may be the one that is cut off.
 */
export const isAlone = (known: Known): boolean =>
  !known.isPartial &&
  othersOf(known).length > 1 &&
  othersOf(known).every(isOut) &&
  updateOf(known, othersOf(known)) === undefined

/**
 * Returns the name of the fleet that was updating all these sites when they stopped answering. Returns `undefined`
 * after UPDATE_MS of silence.
 */
function updateOf({ fleets = [], nowMs }: Known, out: readonly SiteView[]): string | undefined {
  const isIn = (fleet: FleetStatus, { name, outOfSightSince }: SiteView): boolean =>
    nowMs - (timeOf(outOfSightSince) ?? nowMs) < UPDATE_MS &&
    fleet.sites.some(
      ({ site, state }) =>
        site === name && state !== 'pending' && state !== 'removed' && RESULTS[state] === 'begun',
    )
  return fleets.find((fleet) => out.every((site) => isIn(fleet, site)))?.name
}

const ownGroup = (known: Known, isMesh: boolean): GroupView[] =>
  known.status.groups.filter(
    ({ ageMs, group, missing, stale }) =>
      (group === 'mesh') === isMesh && (missing.length > 0 || (stale && ageMs > LEADERLESS_MS)),
  )

/**
 * Returns the time since the last of these voters became unreachable, or `undefined` if this peer sees none of them as
 * unreachable.
 */
function missingMs({ nowMs, peers }: Known, site: string, names: readonly string[]): number | undefined {
  const since = peers
    .filter((peer) => peer.site === site && names.includes(peer.name))
    .flatMap(({ outOfSightSince }) => timeOf(outOfSightSince) ?? [])
  return since.length === 0 ? undefined : nowMs - Math.max(...since)
}

/** Explains why a group cannot commit: it has no leader, or too many voters are missing. */
const without = (missing: readonly string[], whose: string): string =>
  missing.length === 0
    ? `${whose} has no leader.`
    : `${listed(missing)} cannot be reached, and without ${missing.length === 1 ? 'it' : 'them'} ${whose} has no majority.`

function cutOffText(known: Known, sites: Cases<SiteView>): string {
  const running = sites.reduce((sum, site) => sum + site.vmsRunning, 0)
  const hosts = silenceText(known, sites)
  if (running === 0) return hosts
  const whose = sites.length > 1 ? 'Their' : 'Its'
  const whom = running === 1 ? `${whose} VM` : `${whose} ${running} VMs`
  return `${hosts} ${whom} ran when last seen, and may still be running.${earlierReport(known, sites)}`
}

/** Says which hosts do not answer. The other site's line is blamed only if a third site answers. */
function silenceText(known: Known, sites: Cases<SiteView>): string {
  const [{ peers }] = sites
  if (sites.length > 1) return 'None of their hosts answers.'
  const hosts =
    peers === 1
      ? 'Its host does not answer'
      : `${peers === 2 ? 'Neither' : 'None'} of its ${peers} hosts answers`
  if (known.isPartial) return `${hosts}.`
  if (othersOf(known).every(isOut))
    return `${hosts}. This host reaches no other site, so the fault may be there or in the line of ${known.status.site}.`
  return peers === 1 ? `${hosts}: it is off, or its line is down.` : `${hosts}: most likely its line.`
}

/** Explains why `vm list` shows an age that is well above the time for which a site has been silent. */
function earlierReport({ nowMs }: Known, sites: readonly SiteView[]): string {
  const isEarlier = ({ ageMs, outOfSightSince }: SiteView): boolean =>
    (timeOf(outOfSightSince) ?? 0) - (nowMs - ageMs) > EARLIER_MS
  return sites.some(isEarlier)
    ? ' SEEN in godwit vm list is the time of the last report, which is earlier because an idle site seldom reports.'
    : ''
}

/** Describes the commands that bring back the VMs of lost sites. */
function waysBack(known: Known, sites: readonly SiteView[]): string {
  const isThere = (vm: VmView): boolean => sites.some(({ name }) => name === vm.site)
  const what = sites.length === 1 ? 'the site' : 'a site'
  return (recoveryOf(known, sites) ?? failoverOf(known, what, isThere)) + spareFor(known, sites)
}

/**
 * Describes the failover command for one of the VMs on a lost host or site. A VM with a replica is preferred as the
 * example.
 */
export function failoverOf({ sites, vms }: Known, what: string, isThere: (vm: VmView) => boolean): string {
  const lost = vms.filter(isThere)
  const isDown = (each: VmView): boolean => runningTwinOf(each, vms) === undefined
  const vm = lost.find((each) => each.safeAt !== undefined && isDown(each)) ?? lost.find(isDown)
  if (vm === undefined) return ''
  const isCopied = vm.copy?.at && sites.some((site) => site.name === vm.site && !isOut(site))
  // A VM without a reported replica may still have a point elsewhere, such as the disks that a move has left behind.
  if (!isCopied && vm.safeAt === undefined)
    return ` If ${what} is lost, godwit vm failover ${placeOf(vm)} works only if a remaining host has a recovery point, and no replica is known. Otherwise restore a backup.`
  const source = isCopied ? `its copy on ${vm.copy?.at}` : 'a recovery point'
  return ` If ${what} is lost, godwit vm failover ${placeOf(vm)} brings ${lost.length === 1 ? 'its' : 'a'} VM back from ${source}.`
}

/** Describes the `site recover` command, or returns `undefined` if none of these sites has a VM with replicas. */
function recoveryOf(known: Known, sites: readonly SiteView[]): string | undefined {
  const vm = known.vms.find(
    ({ safeAt, site }) => safeAt !== undefined && sites.some(({ name }) => name === site),
  )
  return (
    vm &&
    ` If ${vm.site} is lost, godwit site recover ${vm.site} --to ${siteFor(vm.site, known)} starts its protected VMs from their replicas.`
  )
}

/** Describes the `site recover` command if one site that is cut off holds the mesh's majority. */
function meshRecoveryOf(known: Known): string {
  const voters = meshVoters(known)
  const lost = othersOf(known).find((site) => isOut(site) && isNeededIn(voters, site.name))
  if (voters.length === 0 || lost === undefined || !mayHold(known, known.status.site, lost.name)) return ''
  return ` If ${lost.name} is lost, godwit site recover ${lost.name} --to ${known.status.site} --force continues the mesh without it.`
}

/**
 * Describes how to add a spare host if exactly one site is cut off and its only host has VMs. Otherwise it returns an
 * empty string.
 */
function spareFor({ peers }: Known, sites: readonly SiteView[]): string {
  const [host, other] = peers.filter(({ site }) => sites.some(({ name }) => name === site))
  if (host === undefined || other !== undefined || host.vms === 0) return ''
  return ` For a spare host, type godwit token create --replaces ${placeOf(host)}.`
}

/** Names the VMs of silent sites that another site is about to take over, because an operator need not act for them. */
function armedIn({ vms }: Known, sites: readonly SiteView[]): string {
  const armed = vms.filter(
    ({ site, siteFailover }) => siteFailover?.state === 'armed' && sites.some(({ name }) => name === site),
  )
  if (armed.length === 0) return ''
  const holders = listed([...new Set(armed.map(({ siteFailover }) => siteFailover?.at ?? ''))])
  const [verb, object] = armed.length === 1 ? ['is', 'it'] : ['are', 'them']
  return ` ${namesOf(armed)} ${verb} armed, so ${holders} takes ${object} over if the mesh has its majority.`
}
