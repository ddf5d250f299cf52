/**
 * Finds peers that hold missing chunks of an image from other images, without its manifest. Each peer is asked about a
 * sample of the chunks (protocols/swarm/availability-messages.ts) before it is sent the list of all ids, which may take 2
 * MiB.
 *
 *   (unknown) ──ask──▶ asked ──it holds one of the sample──▶ holds
 *       ▲                └──── none of them, or busy ──────▶ none ──FIND_SOURCES_MS──┐
 *       └────────────────────────────────────────────────────────────────────────────┘
 *
 * Each request has a new sample, first of the chunks that no known source holds. Once few chunks are missing, the
 * sample has all of them, so that a peer with few of them is found, too.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { FIND_SOURCES_MS, AVAILABILITY_MS } from '../../protocols/limits.ts'
import type { Tasks } from '../../protocols/tasks.ts'
import type { Transport } from '../../protocols/transport.ts'
import { askChunks } from './questions.ts'

type Known = { state: 'asked' | 'holds' | 'none'; atMs: number }

export type DigestOptions = {
  readonly transport: Pick<Transport, 'request'>
  readonly clock: Clock
  /** The tasks of the download. Answers that arrive after these tasks have stopped are dropped. */
  readonly tasks: Tasks
  /** Returns the ids of a sample of the missing chunks. The result is empty if no chunk is missing. */
  readonly sample: () => Uint8Array
  /**
   * Called for a peer that holds missing chunks, or does not support the request. The download should open a channel to
   * that peer and send it the list of missing ids.
   */
  readonly worth: (peer: PeerId) => void
}

export class Digest {
  readonly #options: DigestOptions
  /** The state of the last request to each peer. The map is bounded by the number of peers that a download knows. */
  readonly #known = new Map<PeerId, Known>()

  constructor(options: DigestOptions) {
    this.#options = options
  }

  /**
   * Asks the peer about a sample of the missing chunks, unless it was asked recently. Calls `worth` at once if the peer
   * is known to hold missing chunks.
   */
  ask(peer: PeerId): void {
    const { clock, sample, tasks, transport, worth } = this.#options
    const nowMs = clock.nowMs()
    const known = this.#known.get(peer)
    if (known?.state === 'holds') return worth(peer)
    if (known !== undefined && nowMs - known.atMs < FIND_SOURCES_MS) return
    const hashes = sample()
    if (hashes.length === 0) return
    const entry: Known = { state: 'asked', atMs: nowMs }
    this.#known.set(peer, entry)
    askChunks(transport, peer, hashes, AVAILABILITY_MS, (outcome) => {
      if (tasks.isStopped) return
      entry.state = outcome.ok && outcome.value.data.some((byte) => byte !== 0) ? 'holds' : 'none'
      if (entry.state === 'holds') worth(peer)
    })
  }
}
