/**
 * Reduces the peer's answers to the fields that the status page needs. Values are rounded to the displayed precision,
 * so that few of them change. That helps on a slow link, because a page is sent only changes.
 */
import { plainText } from '../../base/events/plain-text.ts'
import type { EventView, JobView, LinkView, PeerView, SiteView, VmView } from '../../rpc/views.ts'
import type { FleetSiteView, FleetView } from '../../rpc/operations/rollouts.ts'
import type { TunnelView } from '../../rpc/operations/tunnels.ts'
import { describeIncomplete } from '../../vm/incomplete.ts'
import { describeLoss, type Loss, replicaAt } from '../../vm/protection/loss.ts'
import { linesOf, sizeOf } from '../../vm/vm-marks.ts'

export const pick = <T, K extends keyof T>(item: T, ...keys: K[]): Pick<T, K> =>
  Object.fromEntries(keys.map((key) => [key, item[key]])) as Pick<T, K>

const digits = <T extends number | null>(value: T, count: number) =>
  (value === null ? null : Number(value.toPrecision(count))) as T extends null ? null : number
const hundredths = (value: number | null): number | null =>
  value === null ? null : Math.round(value * 100) / 100

export const siteOf = (site: SiteView) =>
  pick(
    site,
    'id',
    'name',
    'self',
    'peers',
    'peersAlive',
    'vms',
    'outOfSightSince',
    'missingVoters',
    'metered',
  )

export const linkOf = (link: LinkView) => ({
  id: `${link.a} ${link.b}`,
  ...pick(link, 'a', 'b', 'state', 'since', 'loss'),
  rttMs: digits(link.rttMs, 2),
  aToB: digits(link.aToB, 2),
  bToA: digits(link.bToA, 2),
  limit: digits(link.limit, 2),
})

export const tunnelOf = (tunnel: TunnelView) => ({
  ...pick(tunnel, 'id', 'peer', 'site', 'use', 'path', 'via'),
  rttMs: digits(tunnel.rttMs, 2),
  bytes: digits(tunnel.use === 'relay' ? tunnel.udpBytes : tunnel.sentBytes + tunnel.receivedBytes, 2),
})

export const fleetOf = (fleet: FleetView) => ({
  id: fleet.name,
  ...pick(fleet, 'state', 'why', 'stable', 'candidate', 'wave', 'waves', 'total', 'updated'),
})

export const fleetSiteOf = ({ changes, conflicts, contact, state, ...site }: FleetSiteView) => ({
  ...pick(site, 'id', 'fleet', 'site', 'revision', 'why'),
  state: `${contact === 'reachable' ? state : contact.replace('-', ' ')}${conflicts > 0 ? ', with conflicts' : changes > 0 ? ', changed there' : ''}`,
})

export const hostOf = (peer: PeerView) => ({
  ...pick(peer, 'id', 'name', 'site', 'vms', 'draining', 'outOfSightSince', 'diskBytes'),
  ...(peer.state === 'asleep' && { isAsleep: true }),
  cpuLoad: hundredths(peer.cpuLoad),
  memoryUsed: hundredths(peer.memoryUsed),
  diskFreeBytes: digits(peer.diskFreeBytes, 3),
  diskUsedDaily: peer.diskUsedDaily.map(Math.round),
  // The forecast is rounded to the hour, because it shifts by minutes each time that it is computed.
  diskFullAt: peer.diskFullAt === null ? null : `${peer.diskFullAt.slice(0, 13)}:00:00.000Z`,
})

/** Returns the time of a report. It is rounded, because the age and the present time are not read at the same moment. */
export const reportTime = (ageMs: number, nowMs: number): string =>
  new Date(Math.round((nowMs - ageMs) / 10_000) * 10_000).toISOString()

/** Words a loss. The page puts the time `since` in place of the ellipsis, so that the item does not change every second. */
const lossOf = (loss: Loss) => ({
  text: describeLoss(loss, 0, () => '…'),
  ...(loss.kind === 'since' && { since: loss.at }),
})

export const vmOf = (vm: VmView, nowMs: number) => ({
  ...pick(vm, 'id', 'name', 'site', 'host', 'wanted', 'state', 'why', 'job'),
  ...sizeOf(vm),
  ...(replicaAt(vm.loss) !== undefined && { safeAt: replicaAt(vm.loss) }),
  ...(vm.loss && { loss: { host: lossOf(vm.loss.host), site: lossOf(vm.loss.site) } }),
  ...(vm.incomplete && { incomplete: describeIncomplete(vm.incomplete) }),
  ...(vm.health && { health: vm.health.state }),
  ...(vm.unprotected && { unprotected: vm.unprotected.kind }),
  lines: linesOf(vm),
  /**
   * The time of the VM's last report if that report is stale, or null. Unlike an age, it does not change until the next
   * report.
   */
  seenAt: vm.stale ? reportTime(vm.ageMs, nowMs) : null,
})

const amountsOf = ({ doneBytes, totalBytes }: Pick<JobView, 'doneBytes' | 'totalBytes'>) => ({
  doneBytes: digits(doneBytes, 3),
  totalBytes: digits(totalBytes, 3),
})

export const jobOf = (job: JobView) => ({
  ...pick(job, 'id', 'kind', 'subject', 'peer', 'phase', 'expectedStandstillMs', 'standstillRangeMs'),
  ...pick(job, 'site', 'fromPeer', 'toSite', 'toPeer', 'waitsFor', 'waitsForBudget', 'cancelsAt'),
  ...amountsOf(job),
  step: job.step && { ...job.step, ...amountsOf(job.step) },
  bytesPerSecond: digits(job.bytesPerSecond, 2),
  etaSeconds: digits(job.etaSeconds, 2),
})

/** Converts an event for the page. The cause is cut from the text, because the page shows it on a separate line. */
export function eventOf(event: EventView) {
  const { at, cause, id, peer, place, site } = event
  const text = plainText(event)
  const end = `: ${cause}`
  return {
    id,
    at,
    /** The site of the peer that reports the event. */
    site,
    peer,
    /** Whether the event happened elsewhere, and the reporting peer only observed it. */
    isSeen: place !== undefined,
    text: cause !== '' && text.endsWith(end) ? text.slice(0, -end.length) : text,
    cause,
  }
}
