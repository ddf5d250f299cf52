/**
 * Chooses the command that removes the cause for which a dry run of `vm failover` or `site recover` was refused. Causes
 * are matched on the text of the refusal.
 *
 * A failover takes CPUs, memory and NICs from the recovery point, so changing them with `vm set` does not help. It
 * takes the policy, the placement rules and the devices from the current spec, so the advice changes only those.
 */
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { otherName } from '../../../state/volumes.ts'
import { LACKS_FOLDER } from '../../../vm/disks-folder.ts'
import { forUnknownFolder, lastResort, makeRoom, undoDrain } from './host-remedies.ts'
import { isOut, type Known, placeOf, type Remedy, vmCommand } from './row.ts'

type Reason = { readonly host: PeerView; readonly why: string }

/**
 * The `vm set` flag that removes each cause of a refusal, and what the VM loses by it. `$1` stands for the pattern's
 * first capture.
 */
const CHANGES: readonly (readonly [cause: RegExp, flag: string, value: string, loses: string])[] = [
  [/has label ([^\s=]+)=/, '--label', '$1-', 'that label'],
  [/the place is taken by/, '--apart', 'none', 'the rules that keep it apart'],
  [/it is away from/, '--together', 'none', 'the rules that keep it with others'],
  [/does not meet "[^"]*": (?!the place|it is away)/, '--require', 'none', 'what it requires of a host'],
  [/(no|given?) device/, '--device', '', 'its devices'],
]

/**
 * Returns the remedy for a refused failover, or `undefined` if nothing has to change first. A failover wakes a sleeping
 * host itself, and its other refusals are temporary.
 */
export function forRefusedFailover(vm: VmView, refusal: Failure, known: Known): Remedy | undefined {
  const text = describeFailure(refusal)
  if (text.includes('is pinned'))
    return { next: vmCommand('set', [vm], '--policy', 'autonomous'), does: 'let it fail over' }
  if (refusal.code !== 'NO_HOST') return undefined
  const reasons = reasonsIn(text, vm.site, known)
  const [ofHost] = reasons.flatMap((reason) => forHost(reason) ?? [])
  if (ofHost !== undefined) return ofHost
  for (const [cause, flag, value, loses] of CHANGES) {
    const found = cause.exec(text)
    if (found === null) continue
    const next = vmCommand('set', [vm], flag, value.replace('$1', found[1] ?? ''))
    return { next, does: `let it fail over without ${loses}` }
  }
  const [, port, name] = /port (\S+) is in use by ([\w-]+)/.exec(text) ?? []
  if (name !== undefined)
    return {
      next: vmCommand('stop', [{ ...vm, name }]),
      does: `free port ${port} for the failover; afterwards one of the two needs another --forward`,
    }
  const fork = `godwit vm failover ${placeOf(vm)} --as ${otherName(vm.name, vm.site, (each) => each === vm.name)} --to SITE`
  return {
    next: vmCommand('failover', [vm], '--force'),
    does: `bring it back, once a host of ${vm.site} has what it needs; ${fork} makes a fork elsewhere`,
  }
}

/** Returns the remedy for a site whose last host was removed. */
export function forAbandoned(site: string, known: Known): Remedy {
  if (known.unrecoverable?.has(site))
    return lastResort(known, {
      next: ['godwit', 'site', 'remove', site, '--force'],
      does: 'give up the VMs that are left, which have no replica or run elsewhere as forks',
    })
  const { refusal, to = known.status.site } = known.recoveries?.get(site) ?? {}
  const next = ['godwit', 'site', 'recover', site, '--to', to, '--force']
  const does = 'start its protected VMs from their replicas'
  if (refusal === undefined) return { next, does }
  const [ofHost] = reasonsIn(refusal, to, known).flatMap((reason) => forHost(reason) ?? [])
  if (ofHost !== undefined) return ofHost
  const [, lacked, other] = /has no bridge (\S+), only ([^\s,;]+)/.exec(refusal) ?? []
  return other === undefined
    ? { next, does: `${does}, once a host of ${to} has what they need` }
    : { next: [...next, '--map-bridge', `${lacked}=${other}`], does: `${does}, if ${other} is the right LAN` }
}

function reasonsIn(text: string, site: string, { peers }: Known): Reason[] {
  return peers.flatMap((host) => {
    const why = text.split(new RegExp(`[:;] ${host.name}: `))[1]?.split('; ')[0]
    return why === undefined || host.site !== site || host.witness || isOut(host) ? [] : { host, why }
  })
}

/** Returns a remedy that changes a host. Such remedies are preferred, because the VM loses nothing by them. */
function forHost({ host, why }: Reason): Remedy | undefined {
  if (host.draining && why.includes('drain')) return undoDrain(host)
  if (why.includes('disk is full')) return makeRoom(host)
  if (why.includes(LACKS_FOLDER)) return forUnknownFolder(host)
  const [, key, value] =
    /^has no label ([^\s=]+)=(\S+)/.exec(why) ?? /([\w./-]+) ?= ?([^\s"]+)": it has no label/.exec(why) ?? []
  if (key === undefined) return undefined
  return {
    next: ['godwit', 'peer', 'label', placeOf(host), `${key}=${value}`],
    does: `give ${host.name} the label that is required, if it is true of that host`,
  }
}
