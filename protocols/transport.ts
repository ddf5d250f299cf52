/**
 * Port: frames, requests and channels between admitted peers. Every implementation passes test/contracts/transport.ts.
 *
 * No method throws or returns a promise; results arrive later, in callbacks. Peers that are not admitted (see `allow`)
 * are never dialled, and their messages are ignored.
 */
import type { Clone } from './clones.ts'
import { PROTOCOL as GUEST } from './guest/messages.ts'
import type { PeerId } from './ids.ts'
import type { Done } from './outcome.ts'
import type { Bucket } from './rate/bucket.ts'
import type { Cap } from './rate/caps.ts'
import { PROTOCOL as SUCCESSOR } from './successor/messages.ts'
import type { Purpose } from './traffic.ts'

export type Transport = {
  readonly self: PeerId

  /**
   * Sends one frame. Frames to one peer for one protocol arrive in order, but may be lost: senders repeat what matters.
   * Dials if there is no connection, unless `dial` is false; at most SEND_QUEUE_FRAMES_MAX frames wait for it, and the
   * oldest are dropped.
   */
  send(to: PeerId, protocol: string, frame: Uint8Array, options?: { dial?: boolean }): void

  /** Opens the stream to a connected peer in advance, which saves the first `send` a round trip. No frame is delivered. */
  prepare(to: PeerId, protocol: string): void

  /**
   * Sends one frame and waits for one frame in reply. Fails with PEER_UNREACHABLE, PEER_BUSY, TIMEOUT, or the failure
   * that the peer replied. `moreMs` is called whenever the timeout expires, and may extend the wait.
   */
  request(
    to: PeerId,
    protocol: string,
    frame: Uint8Array,
    timeoutMs: number,
    done: Done<Uint8Array>,
    moreMs?: () => number,
  ): void

  /**
   * Opens a long-lived channel for bulk data, if possible on a connection of its own, so that Raft messages never wait
   * behind a disk transfer. A channel of an INTERACTIVE protocol shares Raft's connection, and is never throttled.
   */
  open(to: PeerId, protocol: string, done: Done<Channel>): void

  /** Registers the handlers of a protocol, at most once per protocol. Kinds of messages without a handler are refused. */
  serve(protocol: string, service: Service): void

  /** Replaces the admitted peers; `peers` has their known addresses. */
  allow(peers: ReadonlyMap<PeerId, readonly string[]>): void

  /**
   * Sets the removed peers. When one of them connects, it is sent its removal notice under `protocol`, at most once in
   * REMOVAL_NOTICE_AGAIN_MS, and then disconnected like every peer that is not admitted.
   */
  part(protocol: string, removalNotices: ReadonlyMap<PeerId, Uint8Array>): void

  /** Replaces the bandwidth caps on bulk data. Bulk data yields to all other traffic even without caps. */
  shape(caps: readonly Cap[]): void

  /** Sets the peers to which connections stay open (keep-alive.ts). The default is ALL_KEPT. */
  keep(neighbours: Neighbours): void

  /** Connected peers, in order of their ids. */
  connected(): PeerId[]
  /**
   * Registers a handler that is called when the first connection to a peer opens and when the last connection closes.
   * `isUnused` means that it closed because neither end needed it.
   */
  watch(handler: (peer: PeerId, up: boolean, isUnused: boolean) => void): void
  /** The smoothed round-trip time to a connected peer, once it is measured. It outlasts a connection that was closed as unused. */
  rttMs(peer: PeerId): number | undefined
  /**
   * Returns the shortest round trip since the peer connected. A transport whose round trips do not vary omits this
   * method.
   */
  minRttMs?(peer: PeerId): number | undefined
  /**
   * Returns the fraction of the packets to a connected peer that are lost, from 0 to 1, or undefined while it is not
   * known.
   */
  packetLoss(peer: PeerId): number | undefined
  /** Returns the bytes of bulk data exchanged with a connected peer. The counts restart when the peer reconnects. */
  bulkBytes(peer: PeerId): Bulk
  /** Returns whether a connected peer is reached directly or through a relay. */
  path(peer: PeerId): Path | undefined
  /**
   * Returns the IP address or host name of a directly connected peer. A transport whose peers have no such address
   * omits this method.
   */
  hostOf?(peer: PeerId): string | undefined
  /**
   * Whether this peer has found that the path to a connected peer drops large packets. A transport without packets omits
   * this method.
   */
  dropsLargePackets?(peer: PeerId): boolean
  /** Returns the peers of which a second machine is being refused. A transport that cannot tell omits this method. */
  clones?(): Clone[]
  /** Returns the peers that refuse this peer, because they knew another machine with its identity first. */
  refusers?(): PeerId[]
  /** The addresses under which others may reach this peer, as multiaddrs with its peer id. */
  addresses(): string[]
  /**
   * Reports a frame that a decoder refused. A peer that sends too many of them is disconnected and blocked for a while.
   */
  blame(peer: PeerId, why: string): void
}

export type Neighbours = {
  /** The other peers of this peer's site. */
  readonly near: ReadonlySet<PeerId>
  /** The peers that are dialled until they are connected. Undefined means all peers, up to PEERS_KEPT_MAX. */
  readonly standing: ReadonlySet<PeerId> | undefined
  /**
   * The peers of metered sites, and the peers whose hosts go to sleep. They neither relay nor serve the DHT if other
   * peers can.
   */
  readonly metered: ReadonlySet<PeerId>
}

export const ALL_KEPT: Neighbours = { near: new Set(), standing: undefined, metered: new Set() }

/**
 * The protocols whose channels carry interactive input and output, such as a console, or a conversation in turns.
 * Both ends keep little data in flight.
 */
export const INTERACTIVE: ReadonlySet<string> = new Set([GUEST, SUCCESSOR])

export type Path = 'direct' | 'relay'

export type Bulk = { readonly sentBytes: number; readonly receivedBytes: number }

export type Service = {
  readonly frame?: (from: PeerId, frame: Uint8Array) => void
  /** Handles a request. It must call `reply` once, before the request times out. A failure is sent back unchanged. */
  readonly request?: (from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>) => void
  readonly channel?: (from: PeerId, channel: Channel) => void
}

/** A two-way pipe of frames, in order, with back-pressure. */
export type Channel = {
  readonly peer: PeerId
  /**
   * Sends one frame that consists of `head` followed by `payload`. The channel takes ownership of the payload without
   * copying it: the caller must not change it, and the channel returns a pooled buffer to its pool (buffers.ts). A
   * result of false means that the frame was accepted, but the caller must wait for `onDrain` before it sends more.
   */
  send(head: Uint8Array, payload?: Uint8Array): boolean
  onFrame(handler: (frame: Uint8Array) => void): void
  onDrain(handler: () => void): void
  /** Called once, when either side closed the channel or the link failed; no frames follow. */
  onClose(handler: () => void): void
  close(): void
  /** Limits the channel's receiving rate with a token bucket, which several channels may share. */
  limit(bucket: Bucket): void
  /**
   * Counts the channel's further bytes under this purpose instead of its protocol's purpose. A channel that has only
   * one use omits this method.
   */
  countAs?(purpose: Purpose): void
  /**
   * Turns off delay-based pacing of bulk data to the peer while this channel is open. Bandwidth limits still apply, and
   * queues stay bounded.
   */
  stopPacing?(): void
  /** Bytes on the wire, with framing, without encryption and TCP. */
  sentBytes(): number
  receivedBytes(): number
  /** How much of an incomplete frame has arrived; 0 where frames arrive whole. */
  arrivingBytes(): number
}
