/** Columns of the `device` commands. */
import type { FoundDevice } from '../../drivers/qemu/devices/scan.ts'
import type { DeviceView } from '../../rpc/operations/devices.ts'
import { view, type Views } from './column.ts'

export const DEVICES: Views = {
  device: view<DeviceView>('name', [
    'name',
    'site',
    'host',
    'address',
    'state',
    {
      key: 'holder',
      value: (v) => v.holder,
      text: ({ releasing, holder }) => (releasing ? `${holder}, until it stops` : (holder ?? '-')),
    },
    'why',
  ]),
  'found-device': view<FoundDevice>('address', ['address', 'port', 'name', 'description', 'why']),
}
