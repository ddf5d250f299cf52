/** Computes a host's reports about the named host devices that its VMs use. */
import type { VmId } from '../../protocols/ids.ts'
import type { Drivers } from '../drivers/drivers.ts'
import { faultAmong } from '../placement/devices.ts'
import { devicesOf } from '../state/devices.ts'
import type { SiteVm } from '../state/site.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import { hasSpec } from './local-vm.ts'
import type { Vms } from './vms.ts'

/** Returns the devices that were removed from the VM's spec, and that its guest neither uses nor can still get. */
export function releasedBy({ id, releasing }: SiteVm, vms: Vms): string[] {
  if (releasing === undefined || !vms.isSettled || vms.view(id)?.slow === true) return []
  const grant = vms.grantOf(id)
  const machine = vms.machineOf(id)
  // A start is in progress, perhaps with the earlier spec.
  if (machine === undefined && vms.hasGuest(id)) return []
  const used = [...(grant ? devicesOf(grant) : []), ...(hasSpec(machine) ? devicesOf(machine) : [])]
  return releasing.filter((device) => !used.includes(device))
}

/** Reports a faulty device of a running guest. A guest that cannot start shows the fault in its state instead. */
export function deviceMark(vm: VmId, vms: Vms, drivers: Drivers): VmMarks {
  const machine = vms.machineOf(vm)
  const devices = hasSpec(machine) ? devicesOf(machine) : []
  return devices.length === 0 ? {} : { deviceFault: faultAmong(devices, drivers.abilities()) }
}
