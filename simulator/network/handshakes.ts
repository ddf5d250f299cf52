/** The cost of opening and closing connections and streams between real peers, in IP bytes of both directions. */

/**
 * The cost of a new connection: TCP, TLS with both certificates, identify in both directions, and the streams that
 * gossipsub and the DHT open to a new peer.
 */
export const CONNECTION_BYTES = 24_300
/** The cost of a new bulk socket: its ticket, and the TCP and TLS handshakes. */
export const BULK_SOCKET_BYTES = 4_300
/** The cost of a new stream, for which both ends send the protocol's name. */
export const STREAM_OPENING_BYTES = 800
