/**
 * Gives the simulated hypervisor the checks that keep QEMU from starting a guest on a host
 * (node/drivers/qemu/guest-start.ts).
 */
import type { MachineConfig } from '../node/drivers/guests.ts'
import { portInUse } from '../node/drivers/qemu/start-messages.ts'
import { slotted } from '../node/vm/disk-slots.ts'
import { forwardsOf, type Listener, takes } from '../node/vm/forwards.ts'
import type { Abilities } from '../protocols/telemetry/messages.ts'
import type { SimDisks } from './disks.ts'
import type { SimHypervisor } from './hypervisor.ts'
import { because, type Reason } from '../protocols/causes.ts'

type Host = {
  readonly abilities: Abilities | undefined
  readonly devices: Readonly<Record<string, string>>
  readonly listeners: readonly Listener[]
  readonly disks: SimDisks
  readonly hypervisor: SimHypervisor
}

/**
 * Returns why the guest cannot start on the host, or `undefined` if it can. A host that publishes no abilities is
 * assumed to have every bridge and firmware.
 */
export function whyUnfit(
  { abilities, devices, disks, hypervisor, listeners }: Host,
  { name, spec, vm }: MachineConfig,
): Reason | undefined {
  const others = [...hypervisor.host.guests.values()].flatMap(({ machine }) =>
    machine.vm === vm ? [] : machine.spec,
  )
  for (const { bridge } of spec.nics)
    if (bridge !== undefined && abilities?.bridges.includes(bridge) === false)
      return because({ code: 'no-bridge', bridge }, `its host has no bridge ${bridge}`)
  if (spec.firmware === 'uefi' && abilities?.uefi === false)
    return because('host-lacks', 'its host has no UEFI firmware')
  if (spec.tpm === true && abilities?.hardware?.includes('tpm') === false)
    return because('host-lacks', 'its host has no swtpm')
  for (const device of spec.devices ?? []) {
    if (!Object.hasOwn(devices, device))
      return because(
        'no-device',
        `it cannot have device ${device}: the configuration of its host has no such name`,
      )
    const holder = others.find((other) => other.devices?.includes(device))
    if (holder !== undefined)
      return because('no-device', `it cannot have device ${device}: the guest of ${holder.name} has it`)
  }
  const missing = slotted(spec).find(({ slot }) => disks.shelf.vms.get(vm)?.[slot] === undefined)
  if (missing !== undefined) return because('other', `disk ${missing.slot} does not exist`)
  const listening = [...listeners, ...others.flatMap(({ nics }) => forwardsOf(nics))]
  const taken = forwardsOf(spec.nics).find((forward) => listening.some((each) => takes(each, forward)))
  return taken && portInUse(name, taken)
}
