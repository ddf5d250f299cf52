/**
 * Finds out which peers hold which of the missing chunks of an image. All candidates are asked at the same time,
 * section by section, with a common timeout. A peer without the manifest is asked about a sample of chunk ids and, if
 * it holds one and the result must be exact, about all.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import {
  AVAILABILITY_CHUNKS_MAX,
  AVAILABILITY_MS,
  AVAILABILITY_SAMPLE_MAX,
  LISTED_CHUNKS_MAX,
} from '../../protocols/limits.ts'
import { type Done, ok, type Outcome } from '../../protocols/outcome.ts'
import { decodeSection, encodeSection, isSet, set } from '../../protocols/swarm/have-map.ts'
import { all, orAfter } from '../../protocols/tasks.ts'
import type { Transport } from '../../protocols/transport.ts'
import { chunkCount, type Manifest, readableChunkAt } from '../../storage/images/manifest.ts'
import { askChunks, askImage, sampleOf } from './questions.ts'
import type { Holder } from './plan.ts'

export type Candidate = {
  readonly peer: PeerId
  readonly site: string
  readonly isSameSite: boolean
  /** Set if the peer is not allowed to read everything that this host stores. Such a peer is not sent any chunk ids. */
  readonly isStranger?: true
}

export type Surveyed = {
  readonly holders: readonly Holder[]
  /** The peers that did not answer in time, or were too busy. */
  readonly silent: readonly PeerId[]
  /** The peers whose version does not support the request. */
  readonly unable: readonly PeerId[]
}

export type Missing = {
  readonly manifest: Manifest
  /** The indexes of the missing chunks, in ascending order. */
  readonly needed: readonly number[]
  /** The missing chunks as a bitmap over all chunks of the image. */
  readonly bits: Uint8Array
}

type Requests = Pick<Transport, 'request'>
type Count = { have: Uint8Array; held: number; frameBytes: number }

export function asMissing(manifest: Manifest, needed: readonly number[]): Missing {
  const bits = new Uint8Array(Math.ceil(chunkCount(manifest) / 8))
  for (const index of needed) set(bits, index)
  return { manifest, needed, bits }
}

export type SurveyTerms = {
  readonly transport: Requests
  readonly clock: Clock
  readonly dice: () => number
  /**
   * If true, peers without the manifest are asked about every chunk id. Otherwise their holdings are extrapolated from
   * a sample.
   */
  readonly exact: boolean
  /** The timeout of the survey. A peer that has not answered completely within it counts as silent. */
  readonly withinMs: number
}

/** Asks all candidates which of the missing chunks they hold. The holders are returned in the order of `candidates`. */
export const survey = (
  terms: SurveyTerms,
  missing: Missing,
  candidates: readonly Candidate[],
  done: (surveyed: Surveyed) => void,
): void =>
  gather(terms, candidates, (candidate, answered) => askOne(terms, missing, candidate, answered), done)

/**
 * Surveys an image whose manifest this peer lacks, by asking about all of its chunks. In the result, `content` is the
 * number of chunks that are not all zeros.
 */
export function surveyUnseen(
  terms: SurveyTerms,
  image: ImageId,
  candidates: readonly Candidate[],
  done: (surveyed: Surveyed & { readonly content: number }) => void,
): void {
  let most = 0
  gather(
    terms,
    candidates,
    (candidate, answered) => {
      const count: Count = { have: new Uint8Array(0), held: 0, frameBytes: 0 }
      let content = 0
      const ask = (from: number): void =>
        askImage(
          terms.transport,
          candidate.peer,
          { image, from, count: AVAILABILITY_CHUNKS_MAX },
          AVAILABILITY_MS,
          (outcome) => {
            if (!outcome.ok) return answered(outcome)
            const answer = outcome.value
            if (answer.kind === 'unknown') return answered(ok(undefined))
            content += answer.content
            count.held += answer.held
            count.frameBytes += answer.frameBytes
            if (answer.count === AVAILABILITY_CHUNKS_MAX && from + answer.count < answer.total)
              return ask(from + answer.count)
            most = Math.max(most, content)
            answered(ok(count.held === 0 ? undefined : { ...candidate, knows: true, ...count }))
          },
        )
      ask(0)
    },
    (surveyed) => done({ ...surveyed, content: most }),
  )
}

function gather(
  terms: Pick<SurveyTerms, 'clock' | 'withinMs'>,
  candidates: readonly Candidate[],
  ask: (candidate: Candidate, answered: Done<Holder | undefined>) => void,
  done: (surveyed: Surveyed) => void,
): void {
  const answers = new Map<PeerId, Outcome<Holder | undefined>>()
  const finish = (): void => {
    const failedWith = (is: (failure: Failure | undefined) => boolean): PeerId[] =>
      candidates.flatMap(({ peer }) => {
        const answer = answers.get(peer)
        return answer?.ok !== true && is(answer?.failure) ? [peer] : []
      })
    done({
      holders: candidates.flatMap(({ peer }) => {
        const answer = answers.get(peer)
        return answer?.ok === true && answer.value !== undefined ? [answer.value] : []
      }),
      silent: failedWith((failure) => failure?.code !== 'UNSUPPORTED'),
      unable: failedWith((failure) => failure?.code === 'UNSUPPORTED'),
    })
  }
  if (candidates.length === 0) return void terms.clock.after(0, finish)
  const askFor = (candidate: Candidate, next: () => void): void =>
    ask(candidate, (outcome) => {
      answers.set(candidate.peer, outcome)
      next()
    })
  all(candidates, askFor, orAfter(terms.clock, terms.withinMs, finish, finish))
}

/** Asks one candidate which of the missing chunks it holds. The result is undefined if it holds none. */
function askOne(
  terms: SurveyTerms,
  missing: Missing,
  candidate: Candidate,
  done: Done<Holder | undefined>,
): void {
  const { manifest } = missing
  const count: Count = { have: new Uint8Array(missing.bits.length), held: 0, frameBytes: 0 }
  const finish = (knows: boolean): void =>
    done(ok(count.held === 0 ? undefined : { ...candidate, knows, ...count }))
  eachSection(missing, (section, next) => {
    if (section === undefined) return finish(true)
    askImage(
      terms.transport,
      candidate.peer,
      { image: manifest.image, ...section },
      AVAILABILITY_MS,
      (outcome) => {
        if (!outcome.ok) return done(outcome)
        const answer = outcome.value
        if (answer.kind === 'unknown' && candidate.isStranger) return finish(false)
        if (answer.kind === 'unknown')
          return askByIds(terms, missing, candidate.peer, count, (named) =>
            named.ok ? finish(false) : done(named),
          )
        const bits = decodeSection({ from: section.from, ...answer })
        for (let at = 0; at < answer.count; at++) if (isSet(bits, at)) set(count.have, section.from + at)
        count.held += answer.held
        count.frameBytes += answer.frameBytes
        next()
      },
    )
  })
}

type Section = {
  readonly from: number
  readonly count: number
  readonly need: { readonly form: 'bits' | 'runs'; readonly data: Uint8Array }
}

/**
 * Calls `ask` with each section of the image that has missing chunks, one after each call of `next`, and at the end
 * with undefined.
 */
function eachSection(
  { manifest, bits }: Missing,
  ask: (section: Section | undefined, next: () => void) => void,
): void {
  const total = chunkCount(manifest)
  const go = (start: number): void => {
    for (let from = start; from < total; from += AVAILABILITY_CHUNKS_MAX) {
      const count = Math.min(AVAILABILITY_CHUNKS_MAX, total - from)
      const wanted = Array.from({ length: count }, (_, at) => isSet(bits, from + at))
      if (!wanted.includes(true)) continue
      const { form, data } = encodeSection(from, wanted)
      return ask({ from, count, need: { form, data } }, () => go(from + AVAILABILITY_CHUNKS_MAX))
    }
    ask(undefined, () => {})
  }
  go(0)
}

/**
 * Asks a peer without the manifest which chunks it holds, by their ids. It asks about a sample first, then about the
 * chunks that a download would list, in requests of the size of a sample.
 */
function askByIds(
  { transport, dice, exact }: SurveyTerms,
  { manifest, needed }: Missing,
  peer: PeerId,
  count: Count,
  done: Done<void>,
): void {
  const ask = (indexes: readonly number[], then: (hits: number) => void): void => {
    const { sample, indexes: asked } = sampleOf((index) => readableChunkAt(manifest, index), indexes, dice)
    askChunks(transport, peer, sample, AVAILABILITY_MS, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const { data, frameBytes } = outcome.value
      let hits = 0
      asked.forEach((index, at) => {
        if (!isSet(data, at) || isSet(count.have, index)) return
        set(count.have, index)
        hits++
      })
      count.held += hits
      if (hits > 0) count.frameBytes += frameBytes
      then(hits)
    })
  }
  const askAll = (from: number): void => {
    if (from >= Math.min(needed.length, LISTED_CHUNKS_MAX)) return done(ok(undefined))
    ask(needed.slice(from, from + AVAILABILITY_SAMPLE_MAX), () => askAll(from + AVAILABILITY_SAMPLE_MAX))
  }
  ask(needed, (hits) => {
    if (hits === 0) return done(ok(undefined))
    if (!exact) {
      const scale = Math.max(1, needed.length / AVAILABILITY_SAMPLE_MAX)
      count.held = Math.round(count.held * scale)
      count.frameBytes = Math.round(count.frameBytes * scale)
      return done(ok(undefined))
    }
    // Resets the counts of the chunks that the peer holds, so that the sampled chunks are not counted twice.
    Object.assign(count, { have: new Uint8Array(count.have.length), held: 0, frameBytes: 0 })
    askAll(0)
  })
}
