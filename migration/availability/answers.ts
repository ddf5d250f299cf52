/**
 * Answers requests of other peers about the chunks held here (protocols/swarm/availability-messages.ts), from the index
 * alone.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import {
  AVAILABILITY_CHUNKS_AT_ONCE,
  AVAILABILITY_CHUNKS_PER_SECOND,
  AVAILABILITY_IN_PROGRESS_MAX,
  AVAILABILITY_QUESTION_CHUNKS,
} from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { decodeSection, encodeSection, isSet, set } from '../../protocols/swarm/have-map.ts'
import {
  type AvailabilityAnswer,
  availabilityAnswer,
  type AvailabilityAsk,
  availabilityAsk,
  PROTOCOL,
} from '../../protocols/swarm/availability-messages.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import {
  chunkCount,
  chunkLength,
  HASH_BYTES,
  type Manifest,
  readableChunkAt,
} from '../../storage/images/manifest.ts'
import { Allowance } from './allowance.ts'
import { LOOKUP_IDS } from './missing-chunks.ts'

export type AvailabilityPorts = {
  readonly transport: Transport
  readonly chunks: Pick<ChunkStore, 'sizes'>
  readonly manifests: Pick<ManifestStore, 'get'>
  readonly clock: Clock
  /**
   * Whether a peer may read an image, by the same rule as in the swarm. A peer that may not is told that nothing is
   * held.
   */
  readonly mayRead?: (peer: PeerId, image?: ImageId) => boolean
}

const NO_CHUNKS: AvailabilityPorts['chunks'] = { sizes: (ids, done) => done(ok(ids.map(() => 0))) }

export function answerAvailability({
  transport,
  chunks,
  manifests,
  clock,
  mayRead = () => true,
}: AvailabilityPorts): void {
  // The rate limit of each peer, counted in chunks to look up.
  const allowance = new Allowance({
    atOnce: AVAILABILITY_CHUNKS_AT_ONCE,
    perSecond: AVAILABILITY_CHUNKS_PER_SECOND,
  })
  let inProgress = 0
  transport.serve(PROTOCOL, {
    request(from, frame, reply) {
      const asked = availabilityAsk.decode(frame)
      const about = asked.kind === 'image' ? asked.count : asked.ids.length / HASH_BYTES
      const cost = about + AVAILABILITY_QUESTION_CHUNKS
      if (inProgress >= AVAILABILITY_IN_PROGRESS_MAX || !allowance.take(from, cost, clock.nowMs()))
        return reply(failed({ code: 'PEER_BUSY', peer: transport.self, what: 'questions about holdings' }))
      inProgress++
      const answer: Done<AvailabilityAnswer> = (outcome) => {
        inProgress--
        reply(outcome.ok ? ok(availabilityAnswer.encode(outcome.value)) : outcome)
      }
      if (asked.kind === 'chunks') return answerChunks(asked.ids, mayRead(from) ? chunks : NO_CHUNKS, answer)
      if (!mayRead(from, asked.image)) return answer(ok({ kind: 'unknown' }))
      manifests.get(asked.image, (outcome) => {
        if (outcome.ok) answerImage(outcome.value, asked, chunks, answer)
        else answer(outcome.failure.code === 'NOT_FOUND' ? ok({ kind: 'unknown' }) : outcome)
      })
    },
  })
}

function answerChunks(
  ids: Uint8Array,
  chunks: AvailabilityPorts['chunks'],
  done: Done<AvailabilityAnswer>,
): void {
  const names: ChunkId[] = []
  for (let at = 0; at + HASH_BYTES <= ids.length; at += HASH_BYTES)
    names.push(Buffer.from(ids.subarray(at, at + HASH_BYTES)).toString('hex'))
  chunks.sizes(names, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const data = new Uint8Array(Math.ceil(names.length / 8))
    let frameBytes = 0
    outcome.value.forEach((bytes, at) => {
      frameBytes += bytes
      if (bytes > 0) set(data, at)
    })
    done(ok({ kind: 'chunks', data, frameBytes }))
  })
}

function answerImage(
  manifest: Manifest,
  { from, count: most, need }: Extract<AvailabilityAsk, { kind: 'image' }>,
  chunks: AvailabilityPorts['chunks'],
  done: Done<AvailabilityAnswer>,
): void {
  const total = chunkCount(manifest)
  const count = Math.max(0, Math.min(most, total - from))
  const wanted = need === undefined ? undefined : decodeSection({ from, count: most, ...need })
  const held: boolean[] = []
  const sum = { content: 0, held: 0, heldBytes: 0, frameBytes: 0 }
  const ask = (at: number): void => {
    if (at >= count) {
      const { form, data } = encodeSection(from, held)
      return done(ok({ kind: 'image', total, bytes: manifest.bytes, ...sum, count, form, data }))
    }
    const ids: ChunkId[] = []
    const places: number[] = []
    const end = Math.min(count, at + LOOKUP_IDS)
    for (let place = at; place < end; place++) {
      held.push(false)
      const id =
        wanted === undefined || isSet(wanted, place) ? readableChunkAt(manifest, from + place) : undefined
      if (id === undefined) continue
      ids.push(id)
      places.push(place)
    }
    sum.content += ids.length
    chunks.sizes(ids, (outcome) => {
      if (!outcome.ok) return done(outcome)
      outcome.value.forEach((bytes, i) => {
        if (bytes === 0) return
        const place = places[i] as number
        held[place] = true
        sum.held++
        sum.heldBytes += chunkLength(manifest, from + place)
        sum.frameBytes += bytes
      })
      ask(end)
    })
  }
  ask(0)
}
