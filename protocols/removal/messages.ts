/**
 * Tells a removed peer of its removal. Every peer refuses its connections, and it gets no more of the log that has the
 * removal: without this message, a peer that was offline at the time would wait for the others for ever. A peer that it
 * dials sends this frame before it closes the connection.
 */
import { codec } from '../codec.ts'
import { boolean, integer, optional, record, text, type Of } from '../shape.ts'

export const PROTOCOL = '/godwit/removal/1'

const BYTES_MAX = 512

const shape = record({
  /**
   * The generation and index up to which the sender has applied the mesh's log, which includes the removal. If the
   * receiver has applied more and is still a peer, it was admitted again and the sender is behind.
   */
  generation: integer(0, 2 ** 52),
  index: integer(0, 2 ** 52),
  atMs: integer(0, 2 ** 48),
  /** The name of the peer on which the removal was requested; empty when the log does not have it. */
  by: text(64, 0),
  /** Whether a spare host has replaced the removed peer and has its VMs. */
  isReplaced: optional(boolean),
})

/** The receiver is no longer a peer of this mesh. */
export type Removed = Of<typeof shape>
export const removed = codec('removed', shape, BYTES_MAX)
