/** What carries the memory and the changed blocks of a running guest between two peers, while it moves. */
import type { Failure } from '../../protocols/errors.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { MemoryShares } from '../ram/encoder.ts'

export type OutgoingStream = {
  /** A piece of what QEMU writes, which is the caller's again when this resolves. Then more may be sent; rejects with GodwitError when the migration stream has failed. */
  memory(piece: Uint8Array): Promise<void>
  /** The guest may be paused at any time: from now on as little as possible waits on the way. */
  expectPause(): void
  /** The guest is paused: the rest is taken as fast as it comes. */
  paused(): void
  /** QEMU's stream has ended. */
  memoryEnded(): Promise<void>
  /** Content of disk number `disk` from `position` on: what has changed since the images. */
  blocks(disk: number, position: number, content: Uint8Array): Promise<void>
  /** As `blocks`, for a part of any length that consists of zeros. */
  zeros(disk: number, position: number, length: number): Promise<void>
  /** Resolves once the other end has confirmed that it has loaded and synced everything. */
  finish(): Promise<void>
  /** After `finish`: resolves when the last frame was sent, with whether the link works and will deliver it in a moment. */
  landsSoon(): Promise<boolean>
  /** Rejects when the migration stream has ended, with the destination's reason if that has ended it. */
  failure(): Promise<void>
  /** Bytes on the wire so far. */
  sentBytes(): number
  close(): void
}

/** Called one after the other; the next follows when the promise has resolved. A rejection ends the migration stream, at both ends. */
export type IncomingStream = {
  /** The piece's buffer belongs to the callee. */
  memory(piece: Uint8Array): Promise<void>
  /**
   * QEMU's stream has ended, with all its bytes, verified. A guest without this call must never run: QEMU accepts a stream
   * that lacks its end.
   */
  memoryEnded(): Promise<void>
  blocks(disk: number, position: number, content: Uint8Array): Promise<void>
  finish(): Promise<void>
  /** It has ended before `finish`. */
  failed(failure: Failure): void
}

export type StreamOrder = {
  readonly m: string
  readonly vm: VmId
  readonly peer: PeerId
  /** Images of the guest's disks, in their order. Both ends hold them. */
  readonly images: readonly ImageId[]
  /** The memory crosses in QEMU's own stream, and this one has only blocks. */
  readonly isDirect?: boolean
  /** At the source: has missing block lists made at once, and calls `done` when they are there or that takes too long. */
  readonly whenListed?: ((done: () => void) => void) | undefined
}
/** `bytesPerSecond`: the most that arrives. */
type ArrivalOrder = StreamOrder & { readonly bytesPerSecond?: number | undefined }

export type MigrationStreams = {
  /** What these pages of the guest would take in a migration stream, by the images and by what both ends remember of an earlier one. */
  estimateMemory(order: Omit<StreamOrder, 'm'>, pages: Promise<Uint8Array>): Promise<MemoryShares>
  /** A migration stream of these images is about to be opened, when the destination has started its machine. */
  prepare(order: Omit<StreamOrder, 'm'>): void
  open(order: StreamOrder): OutgoingStream
  /** Accepts one migration stream of that move from that peer; a second one ends the first. `close` refuses it from then on, and tells the source `why`. */
  expect(order: ArrivalOrder, incoming: IncomingStream): { close(why?: Failure): void }
}
