/** Columns of the `volume` commands. */
import type { VolumeView } from '../../rpc/operations/volumes.ts'
import { bytes, count, fullName, project, view, type Views, WIDE, yesNo } from './column.ts'

export const VOLUMES: Views = {
  volume: view<VolumeView>(fullName, [
    'name',
    'site',
    project,
    'state',
    bytes('size', (v) => v.sizeBytes),
    bytes('used', (v) => v.usedBytes),
    'holder',
    { key: 'mount', value: (v) => v.mount && `${v.mount}${v.readOnly ? ':ro' : ''}` },
    count('disk', (v) => v.slot, WIDE),
    'host',
    yesNo('mountable', (v) => v.mountable, WIDE),
    { key: 'why', wide: true, isSparse: true, value: (v) => v.why || null },
  ]),
}
