/** The counters that a peer keeps for its metrics, and the operating system's figures about its process. */
import type { Verdict } from '../../protocols/broadcast.ts'
import type { MetricValues } from './metrics.ts'

/** This process, as the operating system sees it. */
export type Vitals = {
  readonly residentBytes: number
  readonly cpuSeconds: number
  /** The start of the process, in seconds since 1970. */
  readonly startSeconds: number
  readonly loopDelaySeconds: { readonly mean: number; readonly p99: number; readonly max: number }
  readonly longestTurnSeconds: number
}

type Grown = Record<
  | 'godwit_store_scrubbed_bytes_total'
  | 'godwit_store_damaged_chunks_total'
  | 'godwit_store_collected_bytes_total',
  number
>

/** Counters start at zero with the process, and never decrease. */
export class Counters {
  readonly #badFrames = new Map<string, number>()
  readonly #gossip = new Map<string, { topic: string; verdict: string; value: number }>()

  readonly #grown: Grown = {
    godwit_store_scrubbed_bytes_total: 0,
    godwit_store_damaged_chunks_total: 0,
    godwit_store_collected_bytes_total: 0,
  }

  badFrame(protocol: string): void {
    this.#badFrames.set(protocol, (this.#badFrames.get(protocol) ?? 0) + 1)
  }

  gossip(topic: 'sample' | 'digest', verdict: Verdict): void {
    const key = `${topic} ${verdict}`
    const counted = this.#gossip.get(key) ?? { topic, verdict, value: 0 }
    counted.value++
    this.#gossip.set(key, counted)
  }

  grow(counter: keyof Grown, by: number): void {
    this.#grown[counter] += by
  }

  values(): Pick<MetricValues, 'godwit_frames_bad_total' | 'godwit_gossip_messages_total'> & Grown {
    return {
      ...this.#grown,
      godwit_frames_bad_total: [...this.#badFrames].map(([protocol, value]) => ({ protocol, value })),
      godwit_gossip_messages_total: [...this.#gossip.values()],
    }
  }
}
