/** Limits how much of one resource each peer may request, with a token bucket for each peer that asked recently. */
import type { PeerId } from '../../protocols/ids.ts'
import { type Bucket, bucket, isFull, takeWhole } from '../../protocols/rate/bucket.ts'

export class Allowance {
  readonly #perMs: number
  readonly #burstMs: number
  readonly #buckets = new Map<PeerId, Bucket>()

  constructor({ atOnce, perSecond }: { readonly atOnce: number; readonly perSecond: number }) {
    this.#perMs = perSecond / 1_000
    this.#burstMs = atOnce / this.#perMs
  }

  /** The number of peers that have a token bucket. */
  get size(): number {
    return this.#buckets.size
  }

  /** Takes `amount` from the peer's bucket. Returns false, and takes nothing, if the bucket holds too little. */
  take(peer: PeerId, amount: number, nowMs: number): boolean {
    for (const [each, known] of this.#buckets) if (isFull(known, nowMs)) this.#buckets.delete(each)
    const own = this.#buckets.get(peer) ?? bucket(this.#perMs, this.#burstMs)
    if (!takeWhole(own, amount, nowMs)) return false
    this.#buckets.set(peer, own)
    return true
  }
}
