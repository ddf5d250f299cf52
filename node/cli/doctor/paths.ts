/** Examines the two kinds of path to other peers that need care: those over HTTPS, and those that drop large packets. */
import { smallPacketSocket } from '../../../protocols/libp2p/small-packets.ts'
import { DIAL_MS_MAX } from '../../../protocols/limits.ts'
import { SMALL_PACKETS_ADVICE } from '../../../protocols/wording/small-packets-advice.ts'
import { isWebAddress, originOf, WEB_PATHS } from '../../../protocols/web-addresses.ts'
import { listed } from '../../base/text.ts'
import type { DialBack, PeerView } from '../../rpc/views.ts'
import { type Found, ok, problem, skipped, warning } from './finding.ts'

/** The result of opening a WebSocket to a peer. `fault` is empty if that has worked. */
export type WebTrial = {
  readonly peer: Pick<PeerView, 'name' | 'self' | 'state'>
  readonly origin: string
  readonly fault: string
}

const TRIALS_MAX = 4

/** Opens a WebSocket to each web address that a peer has published, this peer's own first. */
export function tryWebAddresses(peers: readonly PeerView[]): Promise<WebTrial[]> {
  const published = peers
    .toSorted((a, b) => Number(b.self) - Number(a.self))
    .flatMap((peer) =>
      peer.addresses.filter(isWebAddress).map((address) => ({ peer, origin: originOf(address) })),
    )
  return Promise.all(
    published.slice(0, TRIALS_MAX).map(async (each) => ({ ...each, fault: await faultOf(each.origin) })),
  )
}

async function faultOf(origin: string): Promise<string> {
  const fault = await faultWith(origin, undefined)
  // The check `mtu` reports a path that drops large packets, so this check must not fail for that.
  return fault === '' || (await faultWith(origin, smallPacketSocket)) === '' ? '' : fault
}

async function faultWith(
  origin: string,
  smallPackets: typeof smallPacketSocket | undefined,
): Promise<string> {
  const { openWebSocket } = await import('../../../protocols/web/web-socket.ts')
  try {
    const signal = AbortSignal.timeout(DIAL_MS_MAX)
    const { webSocket } = await openWebSocket(new URL(WEB_PATHS.peer, origin), { signal, smallPackets })
    webSocket.terminate()
    return ''
  } catch (error) {
    return (error as Error).message
  }
}

export function judgeWebAddresses(trials: readonly WebTrial[]): Found[] {
  if (trials.length === 0) return [skipped('no peer is known to have a webSocket.url')]
  return trials.map(({ fault, origin, peer }) => {
    const whose = peer.self ? 'this peer' : peer.name
    if (fault === '') return ok(`${origin}, the address of ${whose}, accepts WebSockets`)
    const found = `${origin}, the address of ${whose}: ${fault}`
    if (peer.self)
      return warning(
        found,
        'check the reverse proxy. Some routers do not let a host reach its own public address',
      )
    const next = `check https_proxy in /etc/environment, and run godwit doctor on ${peer.name}`
    // A peer that answers is reached by another path.
    return peer.state === 'alive' ? warning(found, next) : problem(found, next)
  })
}

export function judgePacketSizes(dialBacks: readonly DialBack[]): Found[] {
  const narrow = dialBacks.filter(({ dropsLargePackets }) => dropsLargePackets)
  if (narrow.length > 0) {
    const peers = listed(narrow.map(({ peer, site }) => `${site}/${peer}`))
    const found = `the path to ${peers} drops large packets. The peers work around that, but downloads and guests may hang`
    return [warning(found, SMALL_PACKETS_ADVICE)]
  }
  if (dialBacks.length === 0) return [skipped('no other peer is connected')]
  return [ok('no path to a connected peer has dropped large packets')]
}
