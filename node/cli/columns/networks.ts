/** Columns of the `network` commands. */
import type { NetworkView } from '../../rpc/operations/networks.ts'
import { type View, view } from './column.ts'

/** By the `kind` of an envelope. */
export const NETWORKS: Readonly<Record<string, View>> = {
  network: view<NetworkView>('name', [
    'name',
    'subnet',
    'gateway',
    'default',
    { key: 'free-here', value: (v) => v.freeHere },
    { key: 'free-blocks', value: (v) => v.freeBlocks },
    { key: 'block-size', wide: true, value: (v) => v.blockSize },
    { key: 'mtu', wide: true, value: (v) => v.mtu },
    { key: 'id', wide: true, value: (v) => v.id },
  ]),
}
