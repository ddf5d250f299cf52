/** Columns of the `device` commands. */
import type { FoundDevice } from '../../drivers/qemu/devices/scan.ts'
import type { DeviceView } from '../../rpc/operations/devices.ts'
import { type View, view } from './column.ts'

/** By the `kind` of an envelope. */
export const DEVICES: Readonly<Record<string, View>> = {
  device: view<DeviceView>('name', [
    ...(['name', 'site', 'host', 'address', 'state'] as const).map((key) => ({
      key,
      value: (v: DeviceView) => v[key],
    })),
    {
      key: 'vm',
      value: (v) => v.vm,
      text: ({ releasing, vm }) => (releasing ? `${vm}, until it stops` : (vm ?? '-')),
    },
    { key: 'why', value: (v) => v.why },
  ]),
  'found-device': view<FoundDevice>(
    'address',
    (['address', 'port', 'name', 'description', 'why'] as const).map((key) => ({
      key,
      value: (v) => v[key],
    })),
  ),
}
