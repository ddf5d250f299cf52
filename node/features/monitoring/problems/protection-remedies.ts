/**
 * Chooses the command to advise for a VM that lacks the standby copy or the replica that its protection rule asks for.
 *
 * Invariant: less protection is advised only if no host can give more, and never for a temporary cause. A host of a
 * limited site can give protection only to that site's VMs.
 */
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { forHosts, undoDrain } from './host-remedies.ts'
import { isUsable, otherHosts } from './remedies.ts'
import { hostOf, isOut, isReachable, type Known, peersFor, placeOf, type Remedy, vmCommand } from './row.ts'
import type { Cause } from '../../../../protocols/causes.ts'

/** Returns the advice for a temporary cause, which ends by itself or when a host is back in service. */
export const waitForHosts = (vm: VmView, known: Known): Remedy => forHosts(vm, known) ?? watch(vm)

/** Returns the remedy for a VM whose standby cannot take it over for a lasting cause. */
export function forUnfitStandby(vm: VmView, known: Known): Remedy {
  const at = vm.copy?.at ?? ''
  if (neighbours(vm, known).length < 2) return withoutFailover(vm)
  // The VM's host looks for a better standby by itself, but only among the hosts that the protection rule names.
  const targets = targetsOf(vm, known)
  if (targets === undefined) return watch(vm)
  if (!targets.includes(at) && !targets.includes(`${vm.site}/${at}`)) return withoutFailover(vm)
  const far = targets.filter((target) => !neighbours(vm, known).some((peer) => isNamed(peer, target)))
  return {
    next: vmCommand('protect', [vm], ...replicaFlags([vm.site, ...far])),
    does: `let any host of its site be its standby${trusted(known, ', and keep only trusted holders elsewhere')}`,
  }
}

export function nameHolders(vm: VmView, known: Known): Remedy | undefined {
  const targets = targetsOf(vm, known)
  if (targets === undefined) return undefined
  const holders = withHolder(vm, known, targets)
  return {
    next: vmCommand('protect', [vm], ...replicaFlags(holders)),
    does:
      holders.length > 0
        ? `name holders that exist${trusted(known, ' and are trusted')}`
        : `do without replicas, unless you add a${trusted(known, ' trusted')} host`,
  }
}

/**
 * Returns the remedy for a VM whose former site is limited, and gets no replica until `site return`. While that site is
 * away, another trusted site protects the VM sooner.
 */
export function forHeldReplica(vm: VmView, known: Known, { site }: Cause<'held-replica'>): Remedy {
  const hasHolder = otherHosts(vm, known).some((peer) => peer.site !== vm.site && isUsable(peer))
  const meanwhile = hasHolder && !isReachable(known, site) ? nameHolders(vm, known) : undefined
  return (
    meanwhile ?? {
      next: ['godwit', 'site', 'return', site],
      does: `let ${site} have its VMs and their replicas again, once it is back and you know that its hosts are still yours`,
    }
  )
}

/** Advises another witness if the silent voter is a peer of another site. */
export function forSilentVoter(vm: VmView, known: Known, { host }: Cause): Remedy {
  const isWitness = known.peers.some((peer) => peer.site !== vm.site && isOut(peer) && peer.name === host)
  return isWitness ? addWitness(vm, known) : watch(vm)
}

/** Returns the remedy for a site that lacks a voter although its own hosts are in service. */
export function forFewVoters(vm: VmView, known: Known): Remedy {
  const far = peersFor(known, vm.site).filter(({ site }) => site !== vm.site)
  // A site with three peers may need a witness, because one peer may be configured not to vote. A site with two peers
  // reports a lack of voters only if it has a witness already.
  const near = known.peers.filter(({ site }) => site === vm.site)
  if (near.length >= 3 && far.some(isUsable)) return addWitness(vm, known)
  return {
    on: hostOf([vm]),
    next: ['godwit', 'raft', 'health', '--group', `site/${vm.site}`],
    does: 'see which peer has no vote',
  }
}

export function addWitness(vm: VmView, known: Known): Remedy {
  const far = peersFor(known, vm.site).filter(({ site }) => site !== vm.site)
  if (far.length === 0) return withoutFailover(vm)
  const witness = bestOf(far.filter(isUsable))
  const drained = far.find((peer) => isUsable({ ...peer, draining: false }))
  if (witness === undefined && drained !== undefined) return undoDrain(drained)
  if (witness === undefined)
    return { next: ['godwit', 'peer', 'list'], does: 'see which peer could be its witness, once it is back' }
  return {
    next: ['godwit', 'site', 'witness', vm.site, placeOf(witness)],
    does: 'give its site a third vote',
  }
}

export function withoutCopy(vm: VmView, known: Known): Remedy {
  const targets = targetsOf(vm, known)
  if (targets === undefined) return watch(vm)
  const holders = withHolder(vm, known, targets)
  return {
    next: vmCommand('protect', [vm], '--rpo', 'off', '--failover', 'manual', ...replicaFlags(holders)),
    does: `${holders.length > 0 ? 'keep replicas instead' : 'do without a copy'}, unless you add a host that can hold it`,
  }
}

/** Returns the words only in a mesh with limited sites, which the advice leaves out. */
const trusted = ({ sites }: Known, words: string): string =>
  sites.some(({ limited }) => limited) ? words : ''

const withoutFailover = (vm: VmView): Remedy => ({
  next: vmCommand('protect', [vm], '--failover', 'manual'),
  does: 'do without automatic failover, if that cannot be mended',
})

const watch = (vm: VmView): Remedy => ({ next: vmCommand('show', [vm]), does: 'see whether that has passed' })

/**
 * Returns the replica targets of the VM's protection rule that advice may name. Returns `undefined` while the
 * rule is unknown, because advising `--replica` would then overwrite the rule blindly.
 */
function targetsOf(vm: VmView, known: Known): string[] | undefined {
  const rule = known.details?.get(vm.id)?.protect
  const hosts = otherHosts(vm, known)
  return rule && (rule.replicas ?? []).filter((target) => hosts.some((peer) => isNamed(peer, target)))
}

/**
 * Returns the replica targets with a remote site added, unless they already name one. Without a remote host, the VM's
 * own site is added if it has a second host.
 */
function withHolder(vm: VmView, known: Known, targets: readonly string[]): readonly string[] {
  const far = otherHosts(vm, known).filter(({ site }) => site !== vm.site)
  if (far.some((peer) => targets.some((target) => isNamed(peer, target)))) return targets
  const holder = bestOf(far.filter(isUsable)) ?? far[0] ?? neighbours(vm, known)[0]
  return holder === undefined ? targets : [...new Set([...targets, holder.site])]
}

const replicaFlags = (targets: readonly string[]): string[] =>
  targets.length === 0 ? ['--no-replicas'] : targets.flatMap((target) => ['--replica', target])

export const neighbours = (vm: VmView, known: Known): PeerView[] =>
  otherHosts(vm, known).filter(({ site }) => site === vm.site)

const isNamed = (peer: PeerView, target: string): boolean =>
  [peer.site, peer.name, placeOf(peer)].includes(target)

const bestOf = (peers: readonly PeerView[]): PeerView | undefined =>
  peers.find(({ self }) => self) ?? peers[0]
