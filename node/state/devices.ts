/**
 * Tells which VM holds a named device of a host. Placement checks this first, and the site's state machine checks it
 * again.
 *
 * A VM holds the devices of its spec, even while it is stopped, and at both ends of a move. A device that is removed
 * from the spec stays held until the host reports that no guest has it (`releasing`). This code is frozen, like
 * capacity.ts.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import type { SiteState, SiteVm } from './site.ts'
import { agreedSpec } from './vm-spec.ts'

type Stored = { readonly spec: string }
type Holder = Stored & Pick<SiteVm, 'name' | 'releasing'>

/**
 * Returns the device names in a VM's spec. The validation of log entries does not cover this key, so its value may be
 * anything.
 */
export function devicesOf(vm: Stored): string[] {
  const { devices } = agreedSpec(vm) as { readonly devices?: unknown }
  return Array.isArray(devices) ? devices.filter((each) => typeof each === 'string') : []
}

export const holds = (vm: Holder, device: string): boolean =>
  devicesOf(vm).includes(device) || vm.releasing?.includes(device) === true

export const hasDevice = ({ hosts }: SiteState, host: PeerId, device: string): boolean =>
  Object.hasOwn(hosts[host]?.devices ?? {}, device)

/** Returns the VMs that are on a host, or are moving to it. */
export const vmsAt = ({ reservations, vms }: SiteState, host: PeerId): Holder[] => [
  ...Object.values(vms).filter((vm) => vm.host === host || vm.move?.host === host),
  ...Object.values(reservations).filter((each) => each.host === host && each.lapsed !== true),
]

export function whyHeld(device: string, others: readonly Holder[]): Words | undefined {
  const holder = others.find((vm) => holds(vm, device))
  if (holder === undefined) return undefined
  return { say: devicesOf(holder).includes(device) ? 'device-held' : 'device-kept', device, vm: holder.name }
}

/**
 * Returns a failure if another VM holds one of the VM's devices on the host. Below the feature level RUNTIMES, hosts
 * have no devices, so nothing is refused.
 */
export function deviceTaken(state: SiteState, host: PeerId, vm: Holder): Failure | undefined {
  for (const device of devicesOf(vm).filter((each) => hasDevice(state, host, each))) {
    const why = whyHeld(
      device,
      vmsAt(state, host).filter(({ name }) => name !== vm.name),
    )
    if (why)
      return { code: 'NO_HOST', vm: vm.name, reasons: [{ host: state.hosts[host]?.name ?? host, why }] }
  }
  return undefined
}

/** Marks the devices that the next spec drops as `releasing`. Call it before a VM gets another spec on the same host. */
export function keepDevices(state: SiteState, vm: SiteVm, next: Stored): void {
  const named = Object.keys(state.hosts[vm.host]?.devices ?? {})
  setReleasing(
    vm,
    named.filter((device) => holds(vm, device) && !devicesOf(next).includes(device)),
  )
}

export function setReleasing(vm: SiteVm, devices: readonly string[]): void {
  if (devices.length === 0) delete vm.releasing
  else vm.releasing = devices.toSorted()
}
