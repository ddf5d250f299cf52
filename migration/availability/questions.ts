/** Asks a peer which chunks of an image, or of a sample, it holds (protocols/swarm/availability-messages.ts). */
import { answerOf } from '../../protocols/codec.ts'
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import { AVAILABILITY_SAMPLE_MAX } from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import {
  type AvailabilityAnswer,
  availabilityAnswer,
  type AvailabilityAsk,
  availabilityAsk,
  PROTOCOL,
} from '../../protocols/swarm/availability-messages.ts'
import type { Transport } from '../../protocols/transport.ts'
import { HASH_BYTES } from '../../storage/images/manifest.ts'

type Requests = Pick<Transport, 'request'>
export type ImageAnswer = Extract<AvailabilityAnswer, { kind: 'image' | 'unknown' }>
export type ChunksAnswer = Extract<AvailabilityAnswer, { kind: 'chunks' }>

/**
 * Asks which chunks of a section of an image the peer holds. Fails with UNSUPPORTED if the peer's version does not know
 * the request.
 */
export function askImage(
  transport: Requests,
  peer: PeerId,
  about: {
    readonly image: ImageId
    readonly from: number
    readonly count: number
    readonly need?: { readonly form: 'bits' | 'runs'; readonly data: Uint8Array }
  },
  timeoutMs: number,
  done: Done<ImageAnswer>,
): void {
  request(transport, peer, { kind: 'image', ...about }, timeoutMs, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const answer = outcome.value
    if (answer.kind === 'chunks' || (answer.kind === 'image' && answer.count > about.count))
      return done(failed(wrong))
    done(ok(answer))
  })
}

/** Asks which of the given chunks the peer holds. `hashes` has at most AVAILABILITY_SAMPLE_MAX ids of 32 bytes. */
export function askChunks(
  transport: Requests,
  peer: PeerId,
  hashes: Uint8Array,
  timeoutMs: number,
  done: Done<ChunksAnswer>,
): void {
  request(transport, peer, { kind: 'chunks', ids: hashes }, timeoutMs, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const answer = outcome.value
    if (answer.kind !== 'chunks' || answer.data.length !== Math.ceil(hashes.length / HASH_BYTES / 8))
      return done(failed(wrong))
    done(ok(answer))
  })
}

/**
 * Returns the ids of a sample of the given chunks. If there are more than `most`, it picks one chunk at random from
 * each of `most` equal sections. Chunks without an id are left out.
 */
export function sampleOf(
  idAt: (index: number) => ChunkId | undefined,
  indexes: readonly number[],
  dice: () => number,
  most = AVAILABILITY_SAMPLE_MAX,
): { readonly sample: Uint8Array; readonly indexes: readonly number[] } {
  const step = Math.max(1, indexes.length / most)
  const chosen: number[] = []
  for (let at = 0; at < Math.min(most, indexes.length); at++) {
    const place = step === 1 ? at : Math.floor((at + dice()) * step)
    chosen.push(indexes[Math.min(place, indexes.length - 1)] as number)
  }
  const named = chosen.flatMap((index) => {
    const id = idAt(index)
    return id === undefined ? [] : [{ index, id }]
  })
  return {
    sample: Buffer.from(named.map(({ id }) => id).join(''), 'hex'),
    indexes: named.map(({ index }) => index),
  }
}

const wrong = { code: 'FRAME_INVALID', at: 'holdings-answer', expected: 'an answer to the request' } as const

function request(
  transport: Requests,
  peer: PeerId,
  asked: AvailabilityAsk,
  timeoutMs: number,
  done: Done<AvailabilityAnswer>,
): void {
  transport.request(peer, PROTOCOL, availabilityAsk.encode(asked), timeoutMs, (outcome) =>
    done(answerOf(availabilityAnswer, outcome)),
  )
}
