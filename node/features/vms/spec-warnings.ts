/**
 * Builds the warnings about a new or changed spec. They describe problems that may be temporary, and so are no reason
 * to refuse the spec.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { portsOf, whyPortTaken } from '../../placement/taken-ports.ts'
import { isArmed, standbyOf } from '../../state/pair-status.ts'
import { isWitness, type SiteVm } from '../../state/site.ts'
import { recordNamed, volumesOf } from '../../state/volumes.ts'
import { ask } from '../../toolkit/ask.ts'
import { findPeer, isHostLost, nameOfPeer } from '../../toolkit/lookup.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { foldersOf, hostDisksOf } from '../../vm/host-offers.ts'
import type { Context } from './context.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'

type Planned = Pick<SiteVm, 'host' | 'name' | 'spec' | 'wanted'>

export const specWarnings = (context: Context, vm: Planned): string[] => [
  ...silentVolumes(context, vm),
  ...disarmedVms(context, vm),
  ...uncoveredFolders(context, vm),
]

/**
 * The timeout for checking a backup repository. The peer that has the repository answers at once, unless the repository
 * is slow.
 */
const REPOSITORY_MS = 3_000

/** Returns the warnings of a dry run about protection that a new VM asks for but would not get. */
export function* missingProtection(context: Context, vm: VmId, spec: VmSpec): Routine<string[]> {
  const { agreement } = context
  const { hosts, protect } = agreement.site.state
  const rule = ruleInForce(spec.protect, siteRule(protect))
  const isAlone = Object.values(hosts).filter((host) => !isWitness(host)).length < 2
  const standby =
    isAlone && isSynchronous(spec.protect ?? {})
      ? [`${spec.name} gets no standby until its site has a second host`]
      : []
  const places = yield* parallel(rule.backups ?? [], function* (backups) {
    const writer = findPeer(context, backups.via)
    const terms = { timeoutMs: REPOSITORY_MS }
    const asked = writer.ok
      ? yield* attempt(ask(context, writer.value.id, 'backup.exists', { name: vm, rule: backups }, terms))
      : writer
    if (asked.ok || !['BACKUP_KEY', 'BACKUP_PLACE', 'NOT_FOUND'].includes(asked.failure.code)) return []
    return [
      `${spec.name} gets no backups from ${backups.via}: ${describeFailure(asked.failure)}; one \`godwit vm backup VM --to ${backups.to}\` there opens it`,
    ]
  })
  return [...standby, ...places.flat()]
}

function silentVolumes(context: Context, vm: Planned): string[] {
  return volumesOf(vm).flatMap(({ isRemoved, volume }) => {
    const host = recordNamed(context.agreement.site.state, volume)?.host
    if (isRemoved || host === undefined || !isHostLost(context, host)) return []
    return `volume ${volume} is on ${nameOfPeer(context, host)}, which does not answer: ${vm.name} cannot start or fail over without its data`
  })
}

function uncoveredFolders({ agreement }: Context, vm: Planned): string[] {
  const spec = specOf(vm)
  const { backups, replicas } = ruleInForce(spec.protect, siteRule(agreement.site.state.protect))
  if ((backups ?? replicas) === undefined) return []
  const outside = [
    ...foldersOf(spec).map((name) => `folder ${name}`),
    ...hostDisksOf(spec).map((name) => `disk ${name}`),
  ]
  return outside.map((what) => `the host ${what} is in no backup or replica of ${vm.name}`)
}

function disarmedVms(context: Context, vm: Planned): string[] {
  const { state } = context.agreement.site
  const ports = portsOf(vm)
  if (ports.length === 0 || vm.wanted !== 'running') return []
  return Object.values(state.vms).flatMap((other) => {
    if (standbyOf(other) !== vm.host || !isArmed(state, other)) return []
    const port = portsOf(other).find((each) => ports.includes(each))
    if (port === undefined) return []
    return `${vm.name} takes port ${port} on ${nameOfPeer(context, vm.host)}, the standby of ${other.name}: ${other.name} is not armed until a standby has that port free`
  })
}

/** Warns of a changed forward whose port another VM of the host has. It is not refused, because two VMs may be swapping their ports. */
export function portWarnings({ agreement }: Context, vm: SiteVm, spec: string): string[] {
  if (portsOf({ spec }).join() === portsOf(vm).join()) return []
  const taken = whyPortTaken({ id: vm.id, spec }, vm.host, Object.values(agreement.site.state.vms))
  return taken === undefined ? [] : [`${taken.why}, so ${vm.name} cannot start while that VM has the port`]
}
