/** The libp2p options that all nodes share: TCP, TLS 1.3, yamux. Why TLS: docs/internals/decisions/0005-encrypter.md. */
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import type { ComponentLogger, Logger } from '@libp2p/interface'
import type { Libp2pOptions } from 'libp2p'
import { DIAL_MS_MAX, FRAME_BYTES_MAX, IN_FLIGHT_BYTES_MAX } from '../limits.ts'
import type { WebPath } from '../web-addresses.ts'
import { tlsWithFewRecords } from './encrypter.ts'
import { obeyingSmallPackets, type SmallPackets } from './small-packets.ts'
import { webSockets } from './web-sockets.ts'

/** The most that the window of a stream grows to: 1 Gbit/s at 130 ms. */
const WINDOW_BYTES_MAX = IN_FLIGHT_BYTES_MAX
/** A paused reader still receives its whole window: yamux aborts the stream if its buffer is smaller, as by default. */
const READ_BUFFER_BYTES_MAX = WINDOW_BYTES_MAX + 4 * FRAME_BYTES_MAX
/** The largest write buffer, a full queue of the largest frames. Only a writer that ignores back-pressure reaches it. */
const WRITE_BUFFER_BYTES_MAX = 128 * FRAME_BYTES_MAX
/**
 * The timeout for dialling one address. If that address does not answer, the remaining addresses must still get their
 * turn.
 */
const ADDRESS_DIAL_MS_MAX = 3_000

/**
 * The interval of yamux's keep-alive. round-trips.ts pings only one connection of each peer, so yamux keeps a second
 * connection from being closed as inactive while it has streams.
 */
const SPARE_PING_MS = 1_800_000
export const TCP = {
  inboundSocketInactivityTimeout: 2 * SPARE_PING_MS,
  outboundSocketInactivityTimeout: 2 * SPARE_PING_MS,
}

/** A logger that does nothing. libp2p logs every frame, and formatting that costs more than handling the frame. */
const silent: Logger = Object.assign(() => {}, {
  error: () => {},
  trace: () => {},
  enabled: false,
  newScope: () => silent,
})
const logger: ComponentLogger = { forComponent: () => silent }

export const stack = {
  logger,
  transports: [tcp()],
  connectionEncrypters: [tlsWithFewRecords()],
  streamMuxers: [
    yamux({
      keepAliveInterval: SPARE_PING_MS,
      streamOptions: {
        maxStreamWindowSize: WINDOW_BYTES_MAX,
        maxReadBufferLength: READ_BUFFER_BYTES_MAX,
        maxWriteBufferLength: WRITE_BUFFER_BYTES_MAX,
      },
    }),
  ],
  // The monitor's pings wait behind bulk data, so it would drop busy connections. round-trips.ts pings instead.
  connectionMonitor: { enabled: false },
} satisfies Libp2pOptions

/** Returns the transports of a node that only dials: TCP and WebSockets, both with a fallback to small packets. */
export const diallingTransports = (
  path: WebPath,
  smallPackets: SmallPackets,
): NonNullable<Libp2pOptions['transports']> => [
  (components: Parameters<ReturnType<typeof tcp>>[0]) =>
    smallPackets.around(obeyingSmallPackets(tcp()(components))),
  (components: Parameters<ReturnType<typeof webSockets>>[0]) =>
    smallPackets.around(webSockets(path)(components)),
]

export const connectionManager = {
  dialTimeout: DIAL_MS_MAX,
  addressDialTimeout: ADDRESS_DIAL_MS_MAX,
  inboundUpgradeTimeout: DIAL_MS_MAX,
  // All peers of a site may connect from one address, behind a NAT, and at the same time, after a power cut.
  inboundConnectionThreshold: 32,
  maxIncomingPendingConnections: 64,
  maxConnections: 1_024,
  // connections.ts decides which peers to redial. libp2p would redial twenty peers of the DHT, and former relays.
  maxParallelReconnects: 0,
} satisfies Libp2pOptions['connectionManager']
