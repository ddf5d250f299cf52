/**
 * Port: topics to which many peers subscribe; delivery is best effort. Every implementation passes
 * test/contracts/broadcast.ts.
 */
import type { PeerId } from './ids.ts'

/**
 * A subscriber's decision about a message: `accept` forwards it, `ignore` drops it, and `reject` drops it and blames
 * the peer that forwarded it.
 */
export type Verdict = 'accept' | 'ignore' | 'reject'

export type Broadcast = {
  /** Publishes a frame of at most GOSSIP_BYTES_MAX. The publisher does not receive it. */
  publish(topic: string, frame: Uint8Array): void
  /** `from` is the author, whose signature was checked, not the last hop. The frame is forwarded after the verdict. */
  subscribe(topic: string, handler: (from: PeerId, frame: Uint8Array) => Verdict): void
}
