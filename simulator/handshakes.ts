/** What it costs to open and close something between real peers, in IP bytes of both directions. */

/** TCP, TLS with both certificates, identify in both directions, and the streams that gossipsub and the DHT open to a new peer. */
export const CONNECTION_BYTES = 24_300
/** The ticket, TCP and TLS of a bulk socket. */
export const BULK_SOCKET_BYTES = 4_300
/** Both ends name the protocol of a new stream. */
export const STREAM_OPENING_BYTES = 800
