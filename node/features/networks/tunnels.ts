/** Reports this host's tunnels to operators and to Prometheus. */
import { describeFailure } from '../../../protocols/errors.ts'
import type { TunnelView } from '../../rpc/operations/tunnels.ts'
import { nameOfPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { reportOf } from './tunnels/tunnels.ts'
import type { Context, Handlers } from './context.ts'

export const TUNNEL_HANDLERS = {
  'tunnel.list': showTunnels,
} satisfies Handlers

export function tunnelMetrics(context: Context) {
  const tunnels = showTunnels(context)
  const each = (valueOf: (tunnel: TunnelView) => number | null) =>
    tunnels.flatMap((tunnel) => {
      const value = valueOf(tunnel)
      return value === null ? [] : [{ peer: tunnel.peer, site: tunnel.site, value }]
    })
  return {
    godwit_tunnel_path: tunnels.map(({ peer, site, path }) => ({ peer, site, path, value: 1 })),
    godwit_tunnel_rtt_seconds: each(({ rttMs }) => rttMs && rttMs / 1_000),
    godwit_tunnel_sent_bytes_total: each(({ sentBytes }) => sentBytes),
    godwit_tunnel_received_bytes_total: each(({ receivedBytes }) => receivedBytes),
    godwit_tunnel_udp_bytes_total: each(({ udpBytes }) => udpBytes),
  }
}

function showTunnels(context: Context): TunnelView[] {
  const { peers, sites } = context.agreement.mesh.state
  const views = context.tunnels.list().map((tunnel): TunnelView => {
    const { peer: id, carries, isWanted, failure, guests, udpBytes } = tunnel
    const { path, via, rttMs = null } = reportOf(tunnel)
    const peer = nameOfPeer(context, id)
    return {
      id,
      peer,
      site: sites[peers[id]?.site ?? '']?.name ?? '',
      use: carries || (isWanted && path === 'down') ? 'guests' : 'relay',
      path,
      via: via === undefined ? null : uniqueNameOf(context, via),
      rttMs,
      ...guests,
      udpBytes,
      why: path === 'down' && failure !== undefined ? describeFailure(failure).replaceAll(id, peer) : '',
    }
  })
  return views.toSorted((a, b) => (`${a.site}/${a.peer}` < `${b.site}/${b.peer}` ? -1 : 1))
}
