/** Defines the problem of an armed VM that the holder of its replica has not started, although its host is long silent. */
import { SITE_TAKE_OVERDUE_MS } from '../../../../protocols/limits.ts'
import type { Armed } from '../../../state/site-leases.ts'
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
 * Returns the armed VMs whose hosts have been silent for too long.
 * @param armed The armings in the mesh's log. A VM's own report may be older than its disarming.
 */
export function findOverdueTakeovers(armed: readonly Armed[], known: Known): OverdueTakeover[] {
  const { nowMs, peers, status, vms } = known
  // A peer that hears no leader of the mesh cannot tell whether a VM has been taken over.
  if (status.groups.some(({ group, missing, stale }) => group === 'mesh' && (stale || missing.length > 0)))
    return []
  return armed.flatMap((arming) => {
    const vm = vms.find(({ id }) => id === arming.vm)
    const holder = peers.find(({ id }) => id === arming.holder)
    const silentSinceMs = timeOf(peers.find(({ id }) => id === vm?.hostId)?.outOfSightSince) ?? nowMs
    if (vm === undefined || holder === undefined || nowMs - silentSinceMs < SITE_TAKE_OVERDUE_MS) return []
    return { name: vm.name, site: vm.site, holder, silentSinceMs }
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
