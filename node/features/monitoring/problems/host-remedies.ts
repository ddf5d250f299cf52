/** Chooses the commands that repair a host, or put it back in service for a VM that needs it. */
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { isOut, type Known, placeOf, type Remedy } from './row.ts'
import type { PeerName } from '../../../toolkit/lookup.ts'

/** Returns the remedy for a host at the VM's site that is out of service, or `undefined` if all hosts are in service. */
export function forHosts(vm: VmView, { peers }: Known): Remedy | undefined {
  const why = vm.copy?.why ?? ''
  const near = peers.filter(({ site }) => site === vm.site)
  const full = near.find(({ name }) => ` ${why}`.includes(` ${name} has a full disk`))
  if (full !== undefined) return makeRoom(full)
  const unmounted = near.find((peer) => peer.unknownDisksFolder !== undefined && !isOut(peer))
  if (unmounted !== undefined) return forUnknownFolder(unmounted)
  // A witness in another site can be drained too.
  const drained = [...near, ...peers.filter(({ name }) => why.startsWith(`${name} is drained`))].find(
    ({ draining }) => draining,
  )
  if (drained !== undefined) return undoDrain(drained)
  const asleep = near.find(
    ({ name, state }) => state === 'asleep' || ` ${why}`.includes(` ${name} is going to sleep`),
  )
  if (asleep !== undefined)
    return { next: ['godwit', 'peer', 'wake', placeOf(asleep)], does: `use ${asleep.name} again` }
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

export const forWriteFault = (on: PeerView): Remedy =>
  on.writeFault?.kind === 'full'
    ? makeRoom(on)
    : { on, next: ['journalctl', '-k', '-n', '50'], does: 'see what the kernel says about the disk' }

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

/**
 * Returns the `site grant` command if `why` says that a site was refused because it is limited, and otherwise
 * `undefined`.
 */
export function forGrant(why: string | undefined, { peers, sites }: Known): Remedy | undefined {
  const [, site, other] = /site (\S+) is limited, and this concerns site ([\w-]+)/.exec(why ?? '') ?? []
  const on = peers.find(
    (peer) => !isOut(peer) && sites.some(({ limited, name }) => name === peer.site && !limited),
  )
  if (site === undefined || other === undefined) return undefined
  return {
    ...(on && { on }),
    next: ['godwit', 'site', 'grant', site, '--role', 'operator', '--site', other],
    does: `let ${site} command ${other}, unless you name a trusted site in the rule`,
  }
}

export const PRUNE = {
  next: () => ['godwit', 'image', 'prune'],
  does: () => 'delete images that nothing needs',
}
export const DOCTOR = { next: () => ['godwit', 'doctor'], does: () => 'see why, and what to do' }
