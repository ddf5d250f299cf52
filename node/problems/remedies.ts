/** The command that leads out of a problem of a VM, where that depends on the cause. Causes are matched on the text of the VM's host. */
import type { PeerView, VmView } from '../rpc/views.ts'
import { isOut, type Known, type Place, placeOf, type Row, vmCommand } from './row.ts'
import { isOldHostBack, type TakenVm } from './takeovers.ts'

type Remedy = { readonly next: readonly string[]; readonly does: string; readonly on?: Place }

/** The part of a row that says what to type, for the first of its cases. */
export const remedy = <C>(
  of: (one: C, known: Known) => Remedy,
): Pick<Row<C>, 'does' | 'isApart' | 'next' | 'on'> => ({
  isApart: true,
  on: ([one], known) => of(one, known).on,
  next: ([one], known) => of(one, known).next,
  does: ([one], known) => of(one, known).does,
})

export function forStopped(vm: VmView): Remedy {
  const [, name] = /^it waits for ([\w-]+) to run/.exec(vm.why) ?? []
  if (name !== undefined)
    return { next: vmCommand('start', [{ ...vm, name }]), does: 'start what it waits for' }
  return /not confirmed|may hold the VM|may have taken it over/.test(vm.why)
    ? {
        next: vmCommand('start', [vm], '--force'),
        does: 'start it, only if you know that it runs on no other host',
      }
    : { next: vmCommand('start', [vm]), does: 'start it now' }
}

export function forFailed(vm: VmView, known: Known): Remedy {
  const canMove = otherHosts(vm, known).some((peer) => peer.site === vm.site && isUsable(peer))
  if (canMove && /port .* in use|bridge/.test(vm.why))
    return { next: vmCommand('move', [vm], '--to', 'auto'), does: 'run it on another host' }
  const help = /sealed/.test(vm.why) ? `seal ${placeOf(vm)} --secret NAME=file:PATH` : `logs ${placeOf(vm)}`
  return { next: vmCommand('start', [vm]), does: `try again, once the cause is mended (godwit vm ${help})` }
}

export function forUnsynced(vm: VmView, known: Known): Remedy {
  const hosts = otherHosts(vm, known).filter(({ site }) => site === vm.site)
  if (hosts.every(isUsable))
    return {
      next: vmCommand('protect', [vm], '--rpo', 'off'),
      does: 'do without a copy, if no host of its site can hold one',
    }
  const [drained] = hosts.filter(({ draining }) => draining)
  if (drained !== undefined) return endDrain(drained)
  return {
    next: ['godwit', 'peer', 'list', '--filter', `site=${vm.site}`],
    does: 'see the hosts of its site',
  }
}

export function forUnarmed(vm: VmView, { peers }: Known): Remedy {
  if (
    /is armed after|is stopping|is being moved|does not (answer|renew)/.test(vm.copy?.why ?? '') &&
    !vm.copy?.why.includes('cannot start')
  )
    return { next: vmCommand('show', [vm]), does: 'see its standby' }
  const drained = peers.find(({ draining, site }) => draining && site === vm.site)
  if (drained !== undefined) return endDrain(drained)
  const far = peers.filter((peer) => peer.site !== vm.site && isUsable(peer))
  const witness = far.find(({ self }) => self) ?? far[0]
  if (witness !== undefined && vm.copy?.why.includes('no witness'))
    return {
      next: ['godwit', 'site', 'witness', vm.site, placeOf(witness)],
      does: 'give its site a third vote',
    }
  return {
    next: vmCommand('protect', [vm], '--failover', 'manual'),
    does: 'do without automatic failover, if that cannot be mended',
  }
}

export function forLateReplica(vm: VmView, known: Known): Remedy {
  if (!/would be on|peer or site/.test(vm.unprotected?.why ?? ''))
    return { next: vmCommand('points', [vm]), does: 'see which peer has which point' }
  const hosts = otherHosts(vm, known).filter(isUsable)
  const holder = hosts.find(({ site }) => site !== vm.site) ?? hosts[0]
  return holder === undefined
    ? {
        next: vmCommand('protect', [vm], '--no-replicas'),
        does: 'do without replicas, unless you add a host',
      }
    : {
        next: vmCommand('protect', [vm], '--replica', holder.site),
        does: `keep its replicas at ${holder.site}, in place of all holders of its rule`,
      }
}

export function forBackup(vm: VmView, { peers }: Known): Remedy {
  const { kind, to, via } = vm.backupFault ?? {}
  if (to === undefined || via === undefined)
    return {
      next: vmCommand('show', [vm], '-o', 'yaml'),
      does: 'see under protect.backups where they go, and which peer writes them',
    }
  const on = peerNamed(peers, via, vm.site)
  if (on === undefined)
    return {
      next: vmCommand('backup', [vm], '--to', to, '--off'),
      does: `end the rule of ${via}, which is not in the mesh; then set it on another peer`,
    }
  return kind === 'drill'
    ? {
        on,
        next: ['godwit', 'backup', 'drill', to, placeOf(vm)],
        does: 'repeat the drill, once the cause is mended',
      }
    : { on, next: vmCommand('backup', [vm], '--to', to), does: 'write one now, after which the rule goes on' }
}

export function forNoPoints(vm: VmView): Remedy {
  return /full|quota|room|space|free/.test(vm.unprotected?.why ?? '')
    ? {
        on: { site: vm.site, name: vm.host },
        next: ['godwit', 'image', 'prune'],
        does: 'delete images that nothing needs',
      }
    : { next: vmCommand('show', [vm]), does: 'see what holds it up' }
}

export function forSlow(vm: VmView): Remedy {
  return vm.why.includes('a restart of the peer')
    ? { on: { site: vm.site, name: vm.host }, next: ['godwit', 'peer', 'restart'], does: 'end the step' }
    : { next: vmCommand('show', [vm]), does: 'see the step and the host' }
}

export function forTaken(vm: TakenVm, { peers }: Known): Remedy {
  const old = peerNamed(peers, vm.takeover.from, vm.site)
  if (old === undefined) return { next: vmCommand('points', [vm]), does: 'see its recovery points' }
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

const isUsable = (peer: PeerView): boolean => !isOut(peer) && !peer.draining

const endDrain = (peer: PeerView): Remedy => ({
  next: ['godwit', 'peer', 'drain', placeOf(peer), '--undo'],
  does: `use ${peer.name} again, once its maintenance is over`,
})

const otherHosts = ({ hostId }: VmView, { peers }: Known): PeerView[] =>
  peers.filter(({ id, witness }) => id !== hostId && !witness)

/** A name without a site means the peer of `site`, or the only one of that name. */
function peerNamed(peers: readonly PeerView[], name: string, site: string): PeerView | undefined {
  const named = peers.filter((peer) => [peer.id, peer.name, placeOf(peer)].includes(name))
  return named.length === 1 ? named[0] : named.find((peer) => peer.site === site)
}
