/**
 * Bulk data on connections that pass a web proxy. bulk-pacer.ts cannot pace it: a proxy may hold small messages back for
 * a round trip, which looks like a full queue. The stream may also share its connection with Raft, because the end behind
 * the proxy cannot be dialled. So the receiver grants only as much window as the link carries in a few round trips, by the
 * rule of bulk/congestion-window.ts.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { acknowledge, newCongestionWindow, windowBytes } from '../bulk/congestion-window.ts'
import { IN_FLIGHT_BYTES_MAX } from '../limits.ts'

/** The internals of @libp2p/yamux 8's stream, which doubles its window up to `maxStreamWindowSize`. */
type YamuxStream = Stream & {
  recvWindow: number
  maxStreamWindowSize: number
  readonly recvWindowCapacity: number
  sendWindowUpdate(): void
}

/** The window has room for one more frame of yamux, because a frame is acknowledged only when all of it has arrived. */
const FRAME_BYTES = 64 * 1024
/** A proxy may hold a window update back until its last packet is acknowledged, which Linux delays by this much. */
const PROXY_MS = 40

/** Whether this is a WebSocket. One that was accepted has the port 0 (web-listener.ts). */
export const isWebSocket = ({ direct, remoteAddr }: Connection): boolean =>
  direct && /\/tcp\/(0|\d+\/tls\/ws)(\/|$)/.test(remoteAddr.toString())

/** Makes the receive window of a stream follow its throughput. */
export function fitWindow(stream: Stream, minRttMs: () => number): void {
  const yamux = stream as YamuxStream
  const update = yamux.sendWindowUpdate.bind(yamux)
  const window = newCongestionWindow()
  let capacity = yamux.recvWindowCapacity
  yamux.sendWindowUpdate = () => {
    const nowMs = performance.now()
    acknowledge(window, Math.max(0, capacity - yamux.recvWindowCapacity), nowMs, nowMs)
    const fitting =
      FRAME_BYTES + Math.ceil(windowBytes(window, { minRttMs: minRttMs() + PROXY_MS, isShared: false }))
    // Window that has been granted cannot be taken back.
    const bytes = Math.max(Math.min(fitting, IN_FLIGHT_BYTES_MAX), yamux.recvWindowCapacity)
    yamux.recvWindow = bytes
    yamux.maxStreamWindowSize = bytes
    update()
    capacity = yamux.recvWindowCapacity
  }
}
