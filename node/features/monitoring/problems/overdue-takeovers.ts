/** Defines the problem of an armed VM that the holder of its replica has not started, although its host is long silent. */
import type { VmId } from '../../../../protocols/ids.ts'
import { SITE_TAKE_OVERDUE_MS } from '../../../../protocols/limits.ts'
import { homeOf, type MeshState } from '../../../state/mesh.ts'
import { allArmed } from '../../../state/site-leases.ts'
import {
  isOut,
  isReachable,
  type Known,
  type OverdueTakeover,
  placeOf,
  row,
  sentence,
  timeOf,
  vmsThat,
} from './row.ts'

export const TAKEOVER_ROWS = {
  'overdue-takeover': row<OverdueTakeover>({
    level: 'act',
    isApart: true,
    of: ({ overdueTakeovers = [] }) => overdueTakeovers,
    title: vmsThat('has not been taken over', 'have not been taken over'),
    text: ([vm], known) =>
      `${vm.name} is armed and its host does not answer, so its guest is frozen or off. ${whyNotStarted(vm, known)}`,
    since: ({ silentSinceMs }) => silentSinceMs,
    next: ([vm], known) =>
      isReachable(known, vm.site) || isOut(vm.holder)
        ? ['godwit', 'vm', 'failover', placeOf(vm), '--dry-run']
        : ['godwit', 'site', 'recover', vm.site, '--to', vm.holder.site, '--dry-run'],
    does: () => 'see whether it can be started by hand, and from which recovery point',
  }),
}

/**
 * Returns the armed VMs whose hosts have been silent for too long. The mesh's log says which VMs are armed, and at which
 * sites. A site's report of its VMs may be older than that log, or be lost in a restart of this peer. If it lacks the
 * VM, the VM's host is unknown, and the silence of the whole site counts.
 * @param nameOfReplica Returns the name of a VM in the newest recovery point that this peer has of it.
 */
export function findOverdueTakeovers(
  mesh: MeshState,
  known: Known,
  nameOfReplica: (vm: VmId) => string | undefined,
): OverdueTakeover[] {
  const { nowMs, peers, sites, status, vms } = known
  // A peer that hears no leader of the mesh cannot tell whether a VM has been taken over.
  if (status.groups.some(({ group, missing, stale }) => group === 'mesh' && (stale || missing.length > 0)))
    return []
  return allArmed(mesh).flatMap((arming) => {
    const site = sites.find(({ id }) => id === homeOf(mesh, arming.vm).site)
    const holder = peers.find(({ id }) => id === arming.holder)
    if (site === undefined || holder === undefined) return []
    const vm = vms.find(({ id }) => id === arming.vm)
    const host = peers.find((peer) => peer.id === vm?.hostId && peer.site === site.name)
    const silentSinceMs = timeOf((host ?? site).outOfSightSince) ?? nowMs
    if (nowMs - silentSinceMs < SITE_TAKE_OVERDUE_MS) return []
    const name = vm?.name ?? nameOfReplica(arming.vm) ?? arming.vm
    return { name, site: site.name, holder, silentSinceMs }
  })
}

/**
 * Describes why the holder has not started a VM. The error of the last attempt is known only on the holder, because
 * other peers do not have the holder's jobs.
 */
function whyNotStarted({ holder, name, silentSinceMs }: OverdueTakeover, known: Known): string {
  const who = `The holder of its replica, ${placeOf(holder)},`
  if (isOut(holder)) return `${who} does not answer either.`
  const [newest] = known.jobs
    .filter(({ kind, state, subject }) => kind === 'failover' && state === 'failed' && subject === name)
    .filter(({ startedAt }) => Date.parse(startedAt) >= silentSinceMs)
    .toSorted((a, b) => b.startedAt.localeCompare(a.startedAt))
  if (newest === undefined) return `${who} has not started it.`
  return `${who} has failed to start it, and keeps trying. ${sentence(newest.error, known)}`
}
