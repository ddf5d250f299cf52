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
import type { PeerId } from '../../../protocols/ids.ts'
import { DEVICE_TEXT_MAX } from '../../../protocols/limits.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { isShared } from '../../base/config/device-address.ts'
import { shortened } from '../../base/text.ts'
import { sharedDevicesOf } from '../../vm/host-offers.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { learnAbilities } from './host-abilities.ts'

export const DEVICE_HANDLERS = {
  *'device.list'(context) {
    const { answers, silent } = yield* askEachSite(context, 'device.here', {})
    const devices = answers.flatMap(({ answer, site }) => answer.map((each) => ({ ...each, site })))
    return { devices, silent }
  },

  *'host.offers'(context) {
    const learnt = yield* learnAbilities(context)
    return Object.values(context.agreement.site.state.hosts).flatMap(({ id, name: host }) => {
      const has = learnt.get(id) ?? abilitiesOf(context, id)
      return has === undefined ? [] : { host, offers: has.offers ?? [] }
    })
  },

  *'device.here'(context) {
    yield* tryToCatchUp(context, 'site')
    return showDevices(context)
  },
} satisfies Handlers

/** Returns what a host offers at present, or undefined if it does not answer. */
function abilitiesOf({ config, observation, ports }: Context, host: PeerId): Abilities | undefined {
  if (host === config.identity.peer) return ports.drivers.abilities()
  return observation.liveness.stateOf(host) === 'alive'
    ? observation.sample(host)?.sample.abilities
    : undefined
}

function showDevices(context: Context): DeviceView[] {
  const { identity } = context.config
  const { state } = context.agreement.site
  const all = Object.values(state.hosts).flatMap(({ devices = {}, id, name: host }) => {
    const has = abilitiesOf(context, id)
    const vms = vmsAt(state, id)
    const shared = (has?.offers ?? [])
      .filter(({ kind }) => isShared(kind))
      .map(({ fault, name, path }): DeviceView => {
        const users = vms.filter((vm) => sharedDevicesOf(specOf(vm)).includes(name)).map((vm) => vm.name)
        return {
          name,
          site: identity.siteName,
          host,
          address: path,
          state: fault === undefined ? 'present' : 'unavailable',
          why: fault ?? '',
          holder: shortened(users.join(', '), DEVICE_TEXT_MAX) || null,
          releasing: false,
        }
      })
    const exclusive = Object.entries(devices).map(([name, address]): DeviceView => {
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
    return [...exclusive, ...shared]
  })
  return all.sort((a, b) => compare(a.host, b.host) || compare(a.name, b.name))
}
