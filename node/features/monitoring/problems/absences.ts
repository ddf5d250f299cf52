/**
 * Defines the catch-all problems that keep `godwit status` from wrongly printing "All is well". Each VM that is not in
 * its desired state, and each site whose state is unknown, matches one of these rows unless another row names the
 * cause.
 */
import { describeFailure } from '../../../../protocols/errors.ts'
import { listed } from '../../../base/text.ts'
import type { SiteView, VmView } from '../../../rpc/views.ts'
import { copyFaultOf } from '../../../vm/protection/copy-advice.ts'
import {
  hasFailed,
  isFenced,
  isLost,
  isOut,
  isPaused,
  type Known,
  namesOf,
  othersOf,
  placeOf,
  reasonsOf,
  type Remedy,
  row,
  vmCommand,
  vmsThat,
  waitsForMesh,
} from './row.ts'
import { forAbandoned, forRefusedFailover } from './refusals.ts'
import { forMoving, forStart, forStranded, remedy } from './remedies.ts'
import type { LostGroup } from '../../failover/lost-site/removed-hosts.ts'
import { advise } from './advice.ts'

/**
 * A reachable site counts as leaderless once its last report (its digest) is this old. A site without a leader
 * publishes no digest, unless another of its peers publishes in the leader's place.
 */
const UNREPORTED_MS = 60_000

export const hasLostGroup = ({ lostGroups = [] }: Known, site: string): boolean =>
  lostGroups.some(({ name }) => name === site)

export const isUndecided = ({
  ageMs,
  leaderless,
  missingVoters,
  peersAlive,
  reported,
  stale,
}: SiteView): boolean =>
  peersAlive > 0 &&
  (leaderless === true || missingVoters.length > 0 || (reported && stale && ageMs > UNREPORTED_MS))

const hasKnownCause = (vm: VmView): boolean =>
  isLost(vm) ||
  hasFailed(vm) ||
  isPaused(vm) ||
  isFenced(vm) ||
  waitsForMesh(vm) ||
  vm.slow === true ||
  vm.lacksDisks !== undefined ||
  copyFaultOf(vm) === 'disarming' ||
  ['unhealthy', 'given-up'].includes(vm.health?.state ?? '') ||
  (vm.state === 'asleep' && vm.wanted === 'running' && vm.job === '')

type Gap = 'deleting' | 'moving' | 'stopping' | 'restarting' | 'off' | 'starting'

/** Returns how a VM differs from its desired state, or `undefined` if it does not differ. */
function gapOf({ deleting, job, state, wanted }: VmView): Gap | undefined {
  if (deleting) return 'deleting'
  if (wanted === 'stopped')
    return ['running', 'paused', 'asleep', 'stopping'].includes(state) ? 'stopping' : undefined
  if (state === 'running') return undefined
  if (job !== '') return 'moving'
  if (state === 'stopping') return 'restarting'
  return state === 'stopped' ? 'off' : 'starting'
}

const withGap =
  (gap: Gap) =>
  ({ vms }: Known): VmView[] =>
    vms.filter((vm) => gapOf(vm) === gap && !hasKnownCause(vm))

const statesOf = (vms: readonly VmView[]): string =>
  reasonsOf(vms.map((vm) => ({ ...vm, why: vm.why || `its state is ${vm.state}` })))

const refused = (why: string | undefined): string => (why === undefined ? '' : ` A dry run says: ${why}.`)

function sparesFor(site: string, hosts: Known['replaceableHosts'] = []): string {
  const host = hosts.find((each) => each.site === site)
  if (host === undefined) return ''
  return ` A new host can join the site: godwit token create --replaces ${placeOf(host)} --force makes a token with which it gets the VMs of ${host.name}.`
}

function copiesOf({ holder, name, silent }: LostGroup): string {
  if (silent?.length)
    return ` First see to ${listed(silent)}, which did not answer and may have a newer copy of the log.`
  if (holder !== undefined) return ''
  return silent === undefined
    ? ' That peer needs a copy of the log.'
    : ` No peer has a copy of the log. If you have saved one, type godwit raft snapshot restore FILE on a stopped peer of ${name}.`
}

const forStopped = (vm: VmView, known: Known): Remedy =>
  advise('stopped', vm.cause, vm, known) ?? forStart(vm, known, 'start it now')

function forLostGroup({ holder, name, silent }: LostGroup, { peers }: Known): Remedy {
  const group = ['--group', `site/${name}`]
  if (holder !== undefined)
    return {
      on: holder,
      next: ['godwit', 'raft', 'recover', ...group],
      does: 'recover it, while that peer is stopped',
    }
  const host = peers.find(({ site }) => site === name)
  if (host === undefined || silent?.length !== 0)
    return { next: ['godwit', 'raft', 'health', ...group], does: 'see which peers have a copy' }
  return {
    next: ['godwit', 'peer', 'remove', placeOf(host), '--force'],
    does: `give up the log, if ${host.name} runs no VM; godwit site recover then starts the replicas, and the host can join again`,
  }
}

export const ABSENCES = {
  'lost-group': row<LostGroup>({
    level: 'act',
    of: ({ lostGroups = [] }) => lostGroups,
    title: (sites) => `No leader can be elected at ${namesOf(sites)}`,
    text: ([group]) =>
      `The hosts that voted for ${group.name} were removed. None of its VMs can be changed or brought back until its group is recovered, on one peer only.${copiesOf(group)}`,
    ...remedy(forLostGroup),
  }),
  'abandoned-site': row<string>({
    level: 'act',
    of: ({ abandonedSites = [] }) => abandonedSites,
    title: (sites) => `No host is left at ${namesOf(sites.map((name) => ({ name })))}`,
    text: ([site], { recoveries, replaceableHosts }) =>
      `The hosts of ${site} were removed while they had VMs.${sparesFor(site, replaceableHosts)} The command godwit site remove ${site} --force gives up the VMs that are still there.${refused(recoveries?.get(site)?.refusal)}`,
    ...remedy(forAbandoned),
  }),
  'stranded-vm': row<VmView>({
    level: 'act',
    of: ({ abandonedSites = [], vms }) =>
      vms.filter(({ hostState, site }) => hostState === 'removed' && !abandonedSites.includes(site)),
    title: vmsThat('is on a host that was removed', 'are on hosts that were removed'),
    text: ([vm], { beingReplaced, refusals }) => {
      if (beingReplaced?.includes(vm.hostId))
        return `A spare is replacing that host, and gets ${vm.name} if another host has a recovery point of it.`
      const refusal = refusals?.get(vm.id)
      return `No other host starts ${vm.name} by itself.${refused(refusal && describeFailure(refusal))} If it has no copy or replica, godwit vm delete ${placeOf(vm)} --force gives it up. You can then restore it from a backup.`
    },
    ...remedy((vm: VmView, known) => {
      if (known.beingReplaced?.includes(vm.hostId))
        return { next: ['godwit', 'job', 'list'], does: 'see how far it is' }
      // No failover is advised while the VM's site has no leader, because it would create a fork at another site. That
      // includes the time after a recovery until the new host leads.
      return hasLostGroup(known, vm.site) || known.unledSites?.includes(vm.site)
        ? {
            next: vmCommand('points', [vm]),
            does: 'see from what it can come back, once its site has a leader',
          }
        : forStranded(vm, known, forRefusedFailover(vm, known))
    }),
  }),
  'stopped-vm': row<VmView>({
    level: 'act',
    of: withGap('off'),
    title: vmsThat('should run, and is stopped', 'should run, and are stopped'),
    text: statesOf,
    ...remedy(forStopped),
  }),
  'unknown-site': row<SiteView>({
    level: 'watch',
    of: (known) =>
      othersOf(known).filter(
        (site) => site.stale && !isOut(site) && !isUndecided(site) && !hasLostGroup(known, site.name),
      ),
    title: (sites) => `The state of ${namesOf(sites)} is unknown`,
    text: () =>
      'This peer has no current report from there, so it cannot tell whether the VMs run. After a start that passes within a minute.',
    on: ([{ name }], { peers }) => peers.find((peer) => peer.site === name && !isOut(peer)),
    next: () => ['godwit', 'status'],
    does: () => 'ask the site itself',
  }),
  'starting-vm': row<VmView>({
    level: 'watch',
    of: withGap('starting'),
    title: vmsThat('does not run yet', 'do not run yet'),
    text: statesOf,
    next: (vms) => vmCommand('start', vms),
    does: () => 'wait for the start, or learn why it fails',
  }),
  'moving-vm': row<VmView>({
    level: 'watch',
    of: withGap('moving'),
    title: vmsThat('is down for a move', 'are down for moves'),
    text: (vms) => `${statesOf(vms)} For its progress, type godwit job show ${vms[0].job}.`,
    ...remedy(forMoving),
  }),
  'stopping-vm': row<VmView>({
    level: 'watch',
    of: withGap('stopping'),
    title: vmsThat('has not stopped yet', 'have not stopped yet'),
    text: statesOf,
    next: (vms) => vmCommand('stop', vms, '--kill'),
    does: () => 'cut the power, if the shutdown does not end',
  }),
  'restarting-vm': row<VmView>({
    level: 'watch',
    of: withGap('restarting'),
    title: vmsThat('shuts down for a restart', 'shut down for restarts'),
    text: statesOf,
    next: (vms) => vmCommand('restart', vms, '--kill'),
    does: () => 'cut the power, if the shutdown does not end',
  }),
  'deleting-vm': row<VmView>({
    level: 'watch',
    of: withGap('deleting'),
    title: vmsThat('is not deleted yet', 'are not deleted yet'),
    text: statesOf,
    // The command uses the VM's id, because the name may belong to a new VM by the time that the operator types it.
    next: ([{ id }]) => ['godwit', 'vm', 'delete', id],
    does: () => 'wait for the deletion, or learn what holds it up',
  }),
}
