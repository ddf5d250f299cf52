/** What a new or changed spec costs, where that may pass and so is no reason to refuse it. */
import { portsOf } from '../../placement/taken-ports.ts'
import { isArmed, standbyOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { recordNamed, volumesOf } from '../../state/volumes.ts'
import { isHostLost, nameOfPeer } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

type Planned = Pick<SiteVm, 'host' | 'name' | 'spec' | 'wanted'>

export const specWarnings = (context: Context, vm: Planned): string[] => [
  ...silentVolumes(context, vm),
  ...disarmedVms(context, vm),
]

function silentVolumes(context: Context, vm: Planned): string[] {
  return volumesOf(vm).flatMap(({ isRemoved, volume }) => {
    const host = recordNamed(context.agreement.site.state, volume)?.host
    if (isRemoved || host === undefined || !isHostLost(context, host)) return []
    return `volume ${volume} is on ${nameOfPeer(context, host)}, which does not answer: ${vm.name} cannot start or fail over without its data`
  })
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
