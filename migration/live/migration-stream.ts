/**
 * The interface of migration streams, which carry a running guest's memory and changed disk blocks between two peers
 * during a move.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { MemoryShares } from '../ram/encoder.ts'

export type OutgoingStream = {
  /**
   * Sends a piece of QEMU's migration output. When the promise resolves, the caller may reuse the buffer and send more.
   * Rejects with GodwitError if the migration stream has failed.
   */
  memory(piece: Uint8Array): Promise<void>
  /**
   * Announces that the guest may be paused at any time. From then on the stream keeps as little data in flight as
   * possible.
   */
  expectPause(): void
  /** Announces that the guest is paused. The stream then accepts the remaining data as fast as it comes. */
  paused(): void
  /** Announces that QEMU's stream has ended. */
  memoryEnded(): Promise<void>
  /** Sends content of disk number `disk`, from `position` on, that the guest has written since the images were made. */
  blocks(disk: number, position: number, content: Uint8Array): Promise<void>
  /** Sends a range of zeros of any length, as `blocks` would. */
  zeros(disk: number, position: number, length: number): Promise<void>
  /** Resolves once the other end has confirmed that it has loaded and synced everything. */
  finish(): Promise<void>
  /**
   * Call it after `finish`. Resolves once the last frame is sent, with true if the link works and will deliver that
   * frame in a moment.
   */
  landsSoon(): Promise<boolean>
  /**
   * Rejects when the migration stream has ended. If the destination ended the stream, the error is the destination's
   * reason.
   */
  failure(): Promise<void>
  /** Returns the bytes sent on the wire so far. */
  sentBytes(): number
  close(): void
}

/**
 * The destination's handlers for a migration stream. Each call waits until the previous call's promise has resolved. A
 * rejection ends the stream at both ends.
 */
export type IncomingStream = {
  /** Receives a piece of QEMU's stream, and takes ownership of its buffer. */
  memory(piece: Uint8Array): Promise<void>
  /**
   * Called when all of QEMU's stream has arrived and is verified. The guest must never run without this call, because
   * QEMU accepts a stream that lacks its end.
   */
  memoryEnded(): Promise<void>
  blocks(disk: number, position: number, content: Uint8Array): Promise<void>
  finish(): Promise<void>
  /** Called if the stream ends before `finish`. */
  failed(failure: Failure): void
}

export type StreamOrder = {
  readonly m: string
  readonly vm: VmId
  readonly peer: PeerId
  /** Images of the guest's disks, in their order. Both ends hold them. */
  readonly images: readonly ImageId[]
  /** If true, the memory goes through QEMU's own stream, and this migration stream carries only disk blocks. */
  readonly isDirect?: boolean
  /**
   * Makes the missing lists of block fingerprints on the move's source at once, and calls `done` when they are ready or
   * after a timeout.
   */
  readonly whenListed?: ((done: () => void) => void) | undefined
}
/** The options of an incoming stream. `bytesPerSecond` limits the rate at which it is received. */
type ArrivalOrder = StreamOrder & { readonly bytesPerSecond?: number | undefined }

export type MigrationStreams = {
  /**
   * Estimates the bytes that the given pages would take in a migration stream, given the disk images and the pages that
   * both ends remember from an earlier stream.
   */
  estimateMemory(order: Omit<StreamOrder, 'm'>, pages: Promise<Uint8Array>): Promise<MemoryShares>
  /**
   * Prepares for a migration stream with these images, which will be opened once the destination has started its
   * machine.
   */
  prepare(order: Omit<StreamOrder, 'm'>): void
  open(order: StreamOrder): OutgoingStream
  /**
   * Accepts a migration stream for the move and peer in `order`. A second stream replaces the first. `close` refuses
   * the stream from then on, and sends `why` to the source.
   */
  expect(order: ArrivalOrder, incoming: IncomingStream): { close(why?: Failure): void }
}
