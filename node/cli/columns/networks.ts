/** Columns of the `network` commands. */
import type { NetworkView } from '../../rpc/operations/networks.ts'
import type { TunnelView } from '../../rpc/operations/tunnels.ts'
import { sizeOf } from '../../rpc/budget-text.ts'
import { type View, view } from './column.ts'

/** By the `kind` of an envelope. */
export const NETWORKS: Readonly<Record<string, View>> = {
  tunnel: view<TunnelView>('peer', [
    'peer',
    'site',
    'use',
    'path',
    'via',
    { key: 'rtt', value: (v) => v.rttMs, text: (v) => (v.rttMs === null ? '-' : `${v.rttMs} ms`) },
    ...(['sent', 'received', 'udp'] as const).map((key) => ({
      key,
      value: (v: TunnelView) => v[`${key}Bytes`],
      text: (v: TunnelView) => sizeOf(Number(v[`${key}Bytes`].toPrecision(3))),
    })),
    { key: 'why', isSparse: true, value: (v) => v.why || null },
  ]),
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
