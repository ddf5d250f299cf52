/**
 * Lists the named devices of hosts. Their names and the VMs that hold them come from the site's log, and their faults
 * from the hosts' samples.
 */
import { compare } from '../../base/collections.ts'
import { faultAmong } from '../../placement/devices.ts'
import type { DeviceView } from '../../rpc/operations/devices.ts'
import { holds, vmsAt } from '../../state/devices.ts'
import { askEachSite } from '../../toolkit/ask-site.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import type { Context, Handlers } from './context.ts'

export const DEVICE_HANDLERS = {
  *'device.list'(context) {
    const { answers, silent } = yield* askEachSite(context, 'device.here', {})
    const devices = answers.flatMap(({ answer, site }) => answer.map((each) => ({ ...each, site })))
    return { devices, silent }
  },

  *'device.here'(context) {
    yield* tryToCatchUp(context, 'site')
    return showDevices(context)
  },
} satisfies Handlers

function showDevices({ agreement, config: { identity }, observation, ports }: Context): DeviceView[] {
  const { state } = agreement.site
  const all = Object.values(state.hosts).flatMap(({ devices, id, name: host }) => {
    if (devices === undefined) return []
    const sample = observation.liveness.stateOf(id) === 'alive' ? observation.sample(id)?.sample : undefined
    const has = id === identity.peer ? ports.drivers.abilities() : sample?.abilities
    const vms = vmsAt(state, id)
    return Object.entries(devices).map(([name, address]): DeviceView => {
      const fault = faultAmong([name], has)
      const holder = vms.find((vm) => holds(vm, name))
      return {
        name,
        site: identity.siteName,
        host,
        address,
        state: has === undefined ? 'unknown' : fault ? 'unavailable' : 'present',
        why: fault?.why ?? '',
        holder: holder?.name ?? null,
        releasing: holder?.releasing?.includes(name) ?? false,
      }
    })
  })
  return all.sort((a, b) => compare(a.host, b.host) || compare(a.name, b.name))
}
