/**
 * Port: frames, requests and channels between admitted peers. Every implementation passes test/contracts/transport.ts.
 *
 * No method throws or returns a promise; results arrive later, in callbacks. Peers that are not admitted (see `allow`)
 * are never dialled, and their messages are ignored.
 */
import { PROTOCOL as GUEST } from './guest/messages.ts'
import type { PeerId } from './ids.ts'
import type { Done } from './outcome.ts'
import type { Bucket } from './rate/bucket.ts'
import type { Cap } from './rate/caps.ts'
import type { Purpose } from './traffic.ts'

export type Transport = {
  readonly self: PeerId

  /**
   * Sends one frame. Frames to one peer for one protocol arrive in order, but may be lost: senders repeat what matters.
   * Dials if there is no connection, unless `dial` is false; at most SEND_QUEUE_FRAMES_MAX frames wait for it, and the
   * oldest are dropped.
   */
  send(to: PeerId, protocol: string, frame: Uint8Array, options?: { dial?: boolean }): void

  /** Spares the first `send` to a connected peer the round trip that opens its stream. Nothing arrives there. */
  prepare(to: PeerId, protocol: string): void

  /**
   * One frame there, one frame back. Fails with PEER_UNREACHABLE, PEER_BUSY, TIMEOUT, or the failure that the peer
   * replied. `moreMs` is asked whenever the time is over, and may prolong the wait.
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
   * Opens a long-lived channel for bulk, if possible on a connection of its own, so that Raft messages never wait
   * behind a disk. One of an INTERACTIVE protocol shares the connection of Raft, and is never slowed down.
   */
  open(to: PeerId, protocol: string, done: Done<Channel>): void

  /** Serves a protocol, once. Kinds of messages without a handler are refused. */
  serve(protocol: string, service: Service): void

  /** Replaces the admitted peers; `peers` has their known addresses. */
  allow(peers: ReadonlyMap<PeerId, readonly string[]>): void

  /**
   * Sets the removed peers. When one of them connects, it is sent its frame under `protocol`, at most once in
   * REMOVAL_NOTICE_AGAIN_MS, and then disconnected like every stranger.
   */
  part(protocol: string, removalNotices: ReadonlyMap<PeerId, Uint8Array>): void

  /** Replaces the caps on bulk. Bulk gives way to all other traffic also without caps. */
  shape(caps: readonly Cap[]): void

  /** Says which connections stay open (keep-alive.ts). ALL_KEPT until it is called. */
  keep(neighbours: Neighbours): void

  /** Connected peers, in order of their ids. */
  connected(): PeerId[]
  /** Called when a peer's first connection opened, and when its last one closed. `isUnused`: because neither end needed it. */
  watch(handler: (peer: PeerId, up: boolean, isUnused: boolean) => void): void
  /** The smoothed round-trip time to a connected peer, once it is measured. It outlasts a connection that was closed as unused. */
  rttMs(peer: PeerId): number | undefined
  /** This is the quickest round trip since the peer is connected. A transport whose round trips do not vary leaves it out. */
  minRttMs?(peer: PeerId): number | undefined
  /** The part of the packets to a connected peer that are lost on the way, 0 to 1; undefined while it is not known. */
  packetLoss(peer: PeerId): number | undefined
  /** Bulk that was exchanged with a connected peer. The counts begin again when it connects again. */
  bulkBytes(peer: PeerId): Bulk
  /** How a connected peer is reached. */
  path(peer: PeerId): Path | undefined
  /** The IP address or name of a peer that is connected directly. Absent where peers have none. */
  hostOf?(peer: PeerId): string | undefined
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
  /** The peers that are dialled until they are connected. Undefined: all, or PEERS_KEPT_MAX of them. */
  readonly standing: ReadonlySet<PeerId> | undefined
  /** The peers of metered sites and those that go to sleep, which neither relay nor serve the DHT if others can. */
  readonly metered: ReadonlySet<PeerId>
}

export const ALL_KEPT: Neighbours = { near: new Set(), standing: undefined, metered: new Set() }

/** Protocols whose channels carry what people type and see. Their ends keep little in flight. */
export const INTERACTIVE: ReadonlySet<string> = new Set([GUEST])

export type Path = 'direct' | 'relay'

export type Bulk = { readonly sentBytes: number; readonly receivedBytes: number }

export type Service = {
  readonly frame?: (from: PeerId, frame: Uint8Array) => void
  /** Call `reply` once, before the request times out. A failure is sent back unchanged. */
  readonly request?: (from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>) => void
  readonly channel?: (from: PeerId, channel: Channel) => void
}

/** A two-way pipe of frames, in order, with back-pressure. */
export type Channel = {
  readonly peer: PeerId
  /**
   * Sends one frame: `head`, then `payload`. The payload is not copied and belongs to the channel from then on: it must
   * not change, and the channel gives a lent one back (buffers.ts). False: the frame was taken, but send no more until
   * `onDrain`.
   */
  send(head: Uint8Array, payload?: Uint8Array): boolean
  onFrame(handler: (frame: Uint8Array) => void): void
  onDrain(handler: () => void): void
  /** Called once, when either side closed the channel or the link failed; no frames follow. */
  onClose(handler: () => void): void
  close(): void
  /** Limits what is received by this bucket, which several channels may share. */
  limit(bucket: Bucket): void
  /** Counts its further bytes under this purpose, instead of that of its protocol. Absent where a channel has only one use. */
  countAs?(purpose: Purpose): void
  /** While this channel is open, bulk to its peer is not paced by the link's delay. Caps still hold, and queues stay bounded. */
  stopPacing?(): void
  /** Bytes on the wire, with framing, without encryption and TCP. */
  sentBytes(): number
  receivedBytes(): number
  /** How much of an incomplete frame has arrived; 0 where frames arrive whole. */
  arrivingBytes(): number
}
