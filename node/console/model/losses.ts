/** Says how a VM is protected, and what it would lose now. A fact that could not be read is called unknown, never absent. */
import { many, span } from '../../base/phrases.ts'
import type { Answer } from '../../rpc/operations.ts'
import { describeCopy, isInSync } from '../../vm/protection/copy-advice.ts'
import { describeLoss, type Loss, replicaAt } from '../../vm/protection/loss.ts'
import { describeSiteFailover } from '../../vm/protection/site-failover.ts'
import type { Moment } from './timeline.ts'

export type Protection = Pick<Answer<'vm.show'>, 'protect' | 'vm'> & {
  readonly moments: readonly Moment[]
  /** Whether all hosts that should have points of the VM have listed them. */
  readonly knowsPoints: boolean
  /** Whether all repositories that may have backups of the VM were read. */
  readonly knowsBackups: boolean
  readonly nowMs: number
}

export type Layer = {
  readonly name: string
  readonly value: string
  readonly detail: string
  readonly tone: 'good' | 'warn' | 'soft'
}

export function layersOf(given: Protection): Layer[] {
  const { knowsBackups, knowsPoints, moments, nowMs, protect = {}, vm } = given
  const layer = (
    name: string,
    at: string | undefined,
    isKnown: boolean,
    detail: string,
    fault?: string,
  ): Layer => {
    const absence = isKnown ? 'None' : 'Unknown'
    const value = at === undefined ? absence : `${span(nowMs - Date.parse(at))} old`
    if (fault !== undefined) return { name, value, detail: fault, tone: 'warn' }
    return { name, value, detail, tone: at === undefined ? 'soft' : 'good' }
  }
  const faultOf = (kind: string) => (vm.unprotected?.kind === kind ? vm.unprotected.why : undefined)
  const points = moments.filter(({ holders }) => holders.length > 0)
  const count = points.filter(({ snapshot }) => snapshot !== '').length
  const snapshots = knowsPoints || count > 0 ? many(count, 'snapshot') : 'an unknown number of snapshots'
  const backup = moments.findLast(({ places }) => places.length > 0)
  const [rule] = protect.backups ?? []
  const backupDetail = rule ? `every ${rule.every} to ${rule.to}` : 'no schedule; as this peer knows'
  const replicaDetail = protect.replicas?.length ? `at ${protect.replicas.join(', ')}` : 'none is sent'
  const pointsDetail = protect.every ? `every ${protect.every}, and ${snapshots}` : snapshots
  const replicaFault = faultOf('late') ?? vm.replicaFault?.why
  const replica = layer('Replica', replicatedAt(given), knowsPoints, replicaDetail, replicaFault)
  // A listed point earns no tick unless the peer counts a copy, because the list is older and its holder may be gone.
  const isCounted = vm.loss?.host.kind === 'nothing' || vm.loss?.host.kind === 'since'
  return [
    standbyOf(given),
    ...siteFailoverOf(given),
    replica.tone === 'good' && !isCounted ? { ...replica, tone: 'soft' } : replica,
    layer('Backup', backup?.at, knowsBackups, backupDetail, vm.backupFault?.why),
    layer('Recovery point', points.at(-1)?.at, knowsPoints, pointsDetail, faultOf('paused')),
  ]
}

function standbyOf({ vm }: Protection): Layer {
  const name = 'Standby'
  if (vm.copy === undefined) return { name, value: 'None', detail: 'no synchronous copy', tone: 'soft' }
  const detail = describeCopy(vm.copy)
  if (vm.stale) return { name, value: 'Unknown', detail: `last seen ${detail}`, tone: 'warn' }
  if (!hasStandby(vm)) return { name, value: 'Not in sync', detail, tone: 'warn' }
  if (vm.copy.state === 'armed')
    return { name, value: 'In sync', detail: `${vm.copy.at} takes over`, tone: 'good' }
  return { name, value: 'In sync', detail, tone: vm.copy.isAutomatic === true ? 'warn' : 'good' }
}

function siteFailoverOf({ vm }: Protection): Layer[] {
  const name = 'Site failover'
  if (vm.siteFailover === undefined) return []
  const { at, state, why } = vm.siteFailover
  if (vm.stale)
    return [
      { name, value: 'Unknown', detail: `last seen ${describeSiteFailover(vm.siteFailover)}`, tone: 'warn' },
    ]
  if (state === 'armed') return [{ name, value: 'Armed', detail: `${at} takes over`, tone: 'good' }]
  return [{ name, value: state === 'waits' ? 'Waits' : 'Not armed', detail: why, tone: 'warn' }]
}

/** Words what the loss of the VM's host would cost, and what the loss of its site would cost. */
export function lossesOf({ moments, nowMs, vm }: Protection): { host: string; site: string } {
  const backup = moments.findLast(({ places }) => places.length > 0)
  const words = (loss: Loss = { kind: 'unknown' }): string =>
    describeLoss(loss, nowMs, span) +
    (loss.kind === 'whole' && backup && vm.backupFault?.kind !== 'verify'
      ? `, unless its backup of ${span(nowMs - Date.parse(backup.at))} ago survives`
      : '')
  return { host: words(vm.loss?.host), site: words(vm.loss?.site) }
}

export const hasStandby = ({ copy, stale }: Protection['vm']): boolean => !stale && isInSync(copy)

/** Returns the time of the newest point on another host. The VM's own report is read more often than the list of points. */
function replicatedAt({ moments, vm }: Protection): string | undefined {
  const isOther = (holder: string): boolean => holder !== vm.host && holder !== `${vm.site}/${vm.host}`
  const listed = moments.findLast(({ holders }) => holders.some(isOther))?.at
  const confirmed = replicaAt(vm.loss)
  return (confirmed ?? '') > (listed ?? '') ? confirmed : listed
}
