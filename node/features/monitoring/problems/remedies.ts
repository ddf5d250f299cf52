/** Builds the commands that resolve the problems of a VM. advice.ts says which of them belongs to which cause. */
import { hash } from 'node:crypto'
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { copyFaultOf } from '../../../vm/protection/copy-advice.ts'
import { hostPort } from '../../../vm/forwards.ts'
import { nicText } from '../../../vm/nic-text.ts'
import { forHostDisks, forUnknownFolder, lastResort } from './host-remedies.ts'
import {
  hasFailed,
  hostOf,
  isLost,
  isOut,
  type Known,
  mayHold,
  peersFor,
  placeOf,
  type Remedy,
  type Row,
  runningTwinOf,
  vmCommand,
} from './row.ts'
import { isOldHostBack, isOnSpare, isTaken, type TakenVm } from './takeovers.ts'
import type { Cause } from '../../../../protocols/causes.ts'

/** Builds the fields of a problem row that tell the operator what to type, from the remedy for the row's first case. */
export const remedy = <C>(
  of: (one: C, known: Known) => Remedy,
): Pick<Row<C>, 'does' | 'isApart' | 'next' | 'on'> => ({
  isApart: true,
  on: ([one], known) => of(one, known).on,
  next: ([one], known) => of(one, known).next,
  does: ([one], known) => of(one, known).does,
})

/**
 * The range of ports that are suggested for forwards. It lies above the ports of common services, and below Linux's
 * ephemeral ports.
 */
const SPARE_PORTS = { first: 20_000, count: 10_000 }

/** Returns whether the remedy for a VM depends on its spec or its protection rule. */
export function needsDetail(vm: VmView): boolean {
  if (isLost(vm)) return vm.hostState === 'removed'
  return (
    vm.lacksDisks !== undefined ||
    hasFailed(vm) ||
    ['no-holder', 'site-limited', 'held-replica'].includes(vm.unprotected?.cause?.code ?? '') ||
    isDownForJob(vm) ||
    ['in-sync', 'out-of-sync'].includes(copyFaultOf(vm) ?? '')
  )
}

export const isDownForJob = (vm: VmView): boolean =>
  vm.job !== '' && vm.wanted === 'running' && vm.state !== 'running' && !hasFailed(vm)

/**
 * Returns the remedy for a VM that is down for a move. In phase `uncertain` only the destination knows whether it runs
 * the VM, so `--force` is advised only once the destination has left the mesh.
 */
export function forMoving(vm: VmView, { details, peers }: Known): Remedy {
  const on = hostOf([vm])
  const cancel = ['godwit', 'job', 'cancel', vm.job]
  const { phase, toPeer, toSite } = details?.get(vm.id)?.move ?? {}
  if (phase !== 'uncertain')
    return {
      on,
      next: cancel,
      does: 'run it where it was, if the move does not end; a destination that may have it must answer first',
    }
  const destination = peers.find(({ name, site }) => name === toPeer && site === toSite)
  if (destination === undefined)
    return {
      on,
      next: [...cancel, '--force'],
      does: 'run it where it was, only if its destination never starts again',
    }
  return {
    next: ['godwit', 'peer', 'show', placeOf(destination)],
    does: `see the destination, which has to answer; if it is lost for good, type ${cancel.join(' ')} --force`,
  }
}

export function forPassedOn(vm: VmView, known: Known): Remedy | undefined {
  if (known.peers.some(({ site, state }) => site === vm.site && state !== 'alive')) return undefined
  // All remaining peers of the site are alive, so the host that has not reported the VM was removed, and its disks are
  // gone with it.
  if (!known.unrecoverable?.has(vm.id))
    return {
      next: vmCommand('restore', [vm], '--at', '1s'),
      does: 'go back to its newest point, if the host that had it is gone',
    }
  return lastResort(known, {
    next: vmCommand('delete', [vm], '--force'),
    does: 'give it up, if the host that had it is gone; a backup can then be restored',
  })
}

/** Advises a start, unless it would be refused because a twin of the VM runs or is about to. */
export function forStart(vm: VmView, { vms }: Known, does: string): Remedy {
  const twin = runningTwinOf(vm, vms)
  if (twin === undefined) return { next: vmCommand('start', [vm]), does }
  return {
    next: vmCommand('stop', [vm]),
    does: `keep it off, because it is one machine with ${placeOf(twin)}; to start it instead, stop that VM first`,
  }
}

export function forAwaited(vm: VmView, { vms }: Known, { vm: name }: Cause<'awaits-vm'>): Remedy {
  const awaited = vms.find((each) => each.site === vm.site && each.name === name)
  const twin = awaited?.wanted === 'stopped' ? runningTwinOf(awaited, vms) : undefined
  if (twin !== undefined)
    return { next: vmCommand('stop', [twin]), does: `make way for ${name}, which has the same addresses` }
  return { next: vmCommand('start', [{ ...vm, name }]), does: 'start what it waits for' }
}

/** Advises a move, if another host of the VM's site would accept the VM. */
export function moveAway(vm: VmView, known: Known): Remedy | undefined {
  const canMove =
    known.details?.get(vm.id)?.verdicts?.some(({ isPresent, refusal }) => !isPresent && refusal === '') ??
    otherHosts(vm, known).some((peer) => peer.site === vm.site && isUsable(peer))
  if (!canMove) return undefined
  return { next: vmCommand('move', [vm], '--to', 'auto'), does: 'run it on another host' }
}

/** Advises another port before a move, because the port may be in use on the other hosts too. */
export function forTakenPort(vm: VmView, known: Known, { port }: Cause<'port-in-use'>): Remedy | undefined {
  const move = moveAway(vm, known)
  const forwards = withSparePort(vm, known, port)
  if (forwards === undefined) return move
  return {
    next: vmCommand('set', [vm], ...forwards.flatMap((each) => ['--forward', each])),
    does: `give it another port, unless you stop what has that one${move ? ' or move the VM' : ''}`,
  }
}

/**
 * Advises switching the NICs on a missing bridge to NAT. `--nic` replaces all NICs, so the command repeats the
 * unchanged NICs.
 */
export function withoutBridge(vm: VmView, bridge: string, { details }: Known): Remedy | undefined {
  const nics = details?.get(vm.id)?.spec.nics ?? []
  if (!nics.some((nic) => nic.bridge === bridge)) return undefined
  const flags = nics.flatMap((nic) => [
    '--nic',
    nicText(nic.bridge === bridge ? { kind: 'user', mac: nic.mac, model: nic.model } : nic),
  ])
  return {
    next: vmCommand('set', [vm], ...flags),
    does: `run it behind NAT, without its address on that LAN, unless you create ${bridge} on ${vm.host}`,
  }
}

export const sealAgain = (vm: VmView): Remedy => ({
  next: vmCommand('seal', [vm], '--secret', 'NAME=file:PATH', '--for', vm.site),
  does: 'seal them for its site, with one --secret for each',
})

/**
 * Returns the VM's port forwards with another port in place of the port that is in use. All forwards are returned,
 * because `--forward` replaces the whole list. The new port differs from VM to VM, and from one attempt to the next if
 * it is in use too.
 */
function withSparePort(vm: VmView, { details }: Known, taken: string): string[] | undefined {
  const forwards = details?.get(vm.id)?.spec.nics.find((nic) => nic.forwards?.length)?.forwards ?? []
  if (!forwards.some((each) => hostPort(each) === taken)) return undefined
  const drawn = hash('sha256', `${vm.id} ${taken}`, 'buffer').readUInt32BE()
  const spare = SPARE_PORTS.first + (drawn % SPARE_PORTS.count)
  return forwards.map((each) =>
    hostPort(each) === taken ? each.replace(/\d+(?=:[^:]+$)/, `${spare}`) : each,
  )
}

/** Returns the remedy for a VM whose disks are missing: the command that brings back its newest known state. */
export function forMissingDisks(vm: VmView, known: Known): Remedy {
  const giveUp = {
    next: vmCommand('delete', [vm], '--force'),
    does: 'give it up, if the disks are lost and it has no backup',
  }
  if (vm.deleting) return giveUp
  const replaced = forReplaced(vm, known)
  if (replaced !== undefined) return replaced
  if (vm.copy?.at)
    return {
      next: vmCommand('failover', [vm], '--force'),
      does: 'run it from its copy, if the disks are lost',
    }
  // Repairing the host is advised before a restore, because a host restores nothing into a disks folder that it does
  // not recognize.
  const ofHost = forHostDisks(vm, known)
  if (ofHost !== undefined) return ofHost
  if (vm.lacksDisks?.hasPoint || vm.safeAt)
    return {
      next: vmCommand('restore', [vm], '--at', '1s'),
      does: 'go back to its newest point, if the disks are lost',
    }
  if (!known.details?.has(vm.id))
    return { next: vmCommand('show', [vm], '-o', 'yaml'), does: 'see under protect whether it has backups' }
  return fromBackup(vm, known) ?? giveUp
}

/**
 * Returns the remedy for a VM whose host was removed, at a site that has a leader.
 * @param lifted The command that removes an obstacle to its failover, if there is an obstacle.
 */
export function forStranded(vm: VmView, known: Known, lifted: Remedy | undefined): Remedy {
  const next = vmCommand('delete', [vm], '--force')
  if (vm.deleting) return { next, does: 'end its deletion' }
  const replaced = forReplaced(vm, known)
  if (replaced !== undefined) return replaced
  if (lifted !== undefined) return lifted
  const refusal = known.refusals?.get(vm.id)
  // The answer of the failover's dry run is checked too, because the log may name a standby whose copy was never made.
  const hasNothing = refusal?.code === 'NO_POINT' && refusal.which === 'yet' && refusal.silent === undefined
  if (!hasNothing && !known.unrecoverable?.has(vm.id))
    return { next: vmCommand('failover', [vm], '--force'), does: 'bring it back on another host' }
  // The VM must be deleted first, because a backup of a VM that its site still lists would be restored on the removed
  // host.
  const backup = fromBackup(vm, known)
  const does = backup
    ? `make way for ${backup.next.join(' ')}${backup.on ? `, on ${backup.on.name}` : ''}`
    : 'give it up, because no peer has a copy or a replica'
  return lastResort(known, { next, does })
}

/** Advises deleting a VM whose twin is running, because the VM cannot be brought back while its twin runs. */
function forReplaced(vm: VmView, { vms }: Known): Remedy | undefined {
  const twin = runningTwinOf(vm, vms)
  if (twin === undefined) return undefined
  return {
    next: vmCommand('delete', [vm], '--force'),
    does: `give it up, because ${placeOf(twin)} runs in its place; to bring it back instead, stop that VM first`,
  }
}

function fromBackup(vm: VmView, { details, peers }: Known): Remedy | undefined {
  const { hasBackups = [], protect } = details?.get(vm.id) ?? {}
  const rules = protect?.backups?.filter((_, at) => hasBackups[at] !== false) ?? []
  const proven = protect?.backups?.find((_, at) => hasBackups[at] === true)
  const rule = proven ?? rules.find(({ via }) => peerNamed(peers, via, vm.site)) ?? rules[0]
  if (rule === undefined) return undefined
  const on = peerNamed(peers, rule.via, vm.site)
  return {
    ...(on && { on }),
    next: ['godwit', 'backup', 'restore', rule.to, placeOf(vm)],
    does: `go back to its newest backup, if the disks are lost${proven ? '' : `; if it has none, godwit vm delete ${placeOf(vm)} --force gives it up`}`,
  }
}

export function forBackup(vm: VmView, known: Known): Remedy {
  const { kind, to, via } = vm.backupFault ?? {}
  if (to === undefined || via === undefined)
    return {
      next: vmCommand('show', [vm], '-o', 'yaml'),
      does: 'see under protect.backups where they go, and which peer writes them',
    }
  const on = peerNamed(known.peers, via, vm.site)
  // The end of the VM's backups would only take the VM out of its site's rule.
  if (on === undefined && known.backupsOfSite?.(vm.site).some((rule) => rule.to === to && rule.via === via))
    return {
      next: ['godwit', 'site', 'protect', '--site', vm.site, '--backup', to],
      does: `make this peer the writer, because ${via} is not in the mesh; --key-file takes the owner's key`,
    }
  if (on === undefined || !mayHold(known, on.site, vm.site))
    return {
      next: vmCommand('backup', [vm], '--to', to, '--off'),
      does: `end the rule of ${via}, which is ${on ? 'at a limited site; then set it on a trusted' : 'not in the mesh; then set it on another'} peer`,
    }
  if (kind === 'verify')
    return {
      on,
      next: ['godwit', 'backup', 'verify', to],
      does: 'repeat it, once you have made a new backup and pruned those that cannot be restored',
    }
  if (kind === 'drill')
    return {
      on,
      next: ['godwit', 'backup', 'drill', to, placeOf(vm)],
      does: 'repeat the drill, once the cause is mended',
    }
  const forSpare =
    isTaken(vm) && isOnSpare(vm) && on.id === vm.hostId
      ? `; a spare gets the key, the images and the free volumes from godwit site restore ${to} --key-file FILE`
      : ''
  const does = `write one now, once the cause is mended${forSpare}`
  return { on, next: vmCommand('backup', [vm], '--to', to), does }
}

export function forTaken(vm: TakenVm, known: Known): Remedy {
  const { peers } = known
  const old = peerNamed(peers, vm.takeover.from, vm.site)
  if (old === undefined || !mayHold(known, old.site, vm.site) || isOnSpare(vm))
    return { next: vmCommand('points', [vm]), does: 'see its recovery points' }
  if (old.unknownDisksFolder !== undefined && !isOut(old)) return forUnknownFolder(old)
  return {
    next: vmCommand(
      'move',
      [vm],
      '--to',
      peers.some((peer) => peer !== old && peer.name === old.name) ? placeOf(old) : vm.takeover.from,
    ),
    does: `move ${vm.name} back, if you want to${isOldHostBack(vm, [old]) ? '' : `, once ${vm.takeover.from} answers`}`,
  }
}

export const isUsable = (peer: PeerView): boolean => !isOut(peer) && !peer.draining && peer.state !== 'asleep'

/** Returns the other hosts that advice may name for a VM's data. */
export const otherHosts = ({ hostId, site }: VmView, known: Known): PeerView[] =>
  peersFor(known, site).filter(({ id, witness }) => id !== hostId && !witness)

/** Finds a peer by id or name. A bare name means the only peer of that name, or else the peer of that name at `site`. */
export function peerNamed(peers: readonly PeerView[], name: string, site: string): PeerView | undefined {
  const named = peers.filter((peer) => [peer.id, peer.name, placeOf(peer)].includes(name))
  return named.length === 1 ? named[0] : named.find((peer) => peer.site === site)
}
