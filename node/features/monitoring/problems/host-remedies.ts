/** Chooses the commands that repair a host, or put it back in service for a VM that needs it. */
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { isOut, type Known, placeOf, type Remedy } from './row.ts'
import type { PeerName } from '../../../toolkit/lookup.ts'

/** Returns the remedy for a host at the VM's site that is out of service, or `undefined` if all hosts are in service. */
export function forHosts(vm: VmView, { peers }: Known): Remedy | undefined {
  const near = peers.filter(({ site }) => site === vm.site)
  const unmounted = near.find((peer) => peer.unknownDisksFolder !== undefined && !isOut(peer))
  if (unmounted !== undefined) return forUnknownFolder(unmounted)
  const drained = near.find(({ draining }) => draining)
  if (drained !== undefined) return undoDrain(drained)
  const asleep = near.find(({ state }) => state === 'asleep')
  if (asleep !== undefined) return wake(asleep)
  const silent = near.find(isOut)
  return silent && { next: ['godwit', 'peer', 'show', placeOf(silent)], does: 'see the host that is missing' }
}

/**
 * Returns the advice to give up a VM only if no host sleeps. Otherwise it advises waking the host, which has not been
 * asked whether it holds a replica.
 */
export function lastResort({ peers }: Known, giveUp: Remedy): Remedy {
  const asleep = peers.find(({ state }) => state === 'asleep')
  if (asleep === undefined) return giveUp
  return {
    next: ['godwit', 'peer', 'wake', placeOf(asleep)],
    does: `see whether ${asleep.name} has a replica`,
  }
}

export const undoDrain = (host: PeerName): Remedy => ({
  next: ['godwit', 'peer', 'drain', placeOf(host), '--undo'],
  does: `use ${host.name} again, once its maintenance is over`,
})

export const undoIfDrained = (host: PeerView): Remedy | undefined =>
  host.draining ? undoDrain(host) : undefined

export const wake = (host: PeerName): Remedy => ({
  next: ['godwit', 'peer', 'wake', placeOf(host)],
  does: `use ${host.name} again`,
})

/** Returns the remedy for a VM's host that lacks its folder of disks or the VM's pool. */
export function forHostDisks(vm: VmView, { peers }: Known): Remedy | undefined {
  const host = peers.find(({ id }) => id === vm.hostId)
  if (host?.unknownDisksFolder !== undefined) return forUnknownFolder(host)
  return host?.poolFault?.stops.split(', ').includes(vm.name) === true ? forMissingPool(host) : undefined
}

export const makeRoom = (on: PeerName): Remedy => ({
  on,
  next: ['godwit', 'image', 'prune'],
  does: 'delete images that nothing needs, for which 16 MiB have to be free',
})

export const forUnknownFolder = (on: PeerView): Remedy => ({
  on,
  next: ['godwit', 'peer', 'restart'],
  does: 'read its folder of disks again, once that is mounted or accepted',
})

export function forWriteFault(on: PeerView): Remedy {
  if (on.writeFault?.kind === 'full') return makeRoom(on)
  if (on.writeFault?.kind === 'inodes')
    return {
      on,
      next: ['df', '--inodes'],
      does: 'find the file system, and delete the many small files that fill it',
    }
  return { on, next: ['journalctl', '-k', '-n', '50'], does: 'see what the kernel says about the disk' }
}

export const forMissingPool = (on: PeerView): Remedy => ({
  on,
  next: ['godwit', 'df'],
  does: 'see its pools',
})

export const isCritical = ({ failedChecks = [] }: PeerView): boolean =>
  failedChecks.some(({ state }) => state === 'critical')

export const forHostCheck = (host: PeerView): Remedy => ({
  next: ['godwit', 'peer', 'show', placeOf(host)],
  does: 'see what its checks say',
})

export function forFailingHost(host: PeerView, { peers }: Known): Remedy {
  const isRefuge = (peer: PeerView): boolean =>
    peer.site === host.site && peer.state === 'alive' && !peer.witness && !peer.draining && !isCritical(peer)
  if (host.vms === 0 || !peers.some(isRefuge)) return forHostCheck(host)
  return {
    next: ['godwit', 'peer', 'drain', placeOf(host), '--move-vms'],
    does: 'move its VMs to other hosts',
  }
}

export const PRUNE = {
  next: () => ['godwit', 'image', 'prune'],
  does: () => 'delete images that nothing needs',
}
export const DOCTOR = { next: () => ['godwit', 'doctor'], does: () => 'see why, and what to do' }
