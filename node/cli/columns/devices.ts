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
      key: 'holder',
      value: (v) => v.holder,
      text: ({ releasing, holder }) => (releasing ? `${holder}, until it stops` : (holder ?? '-')),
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
