/**
 * Makes trace spans from the events and fleet changes that this peer sees. Ids are derived from the job or the
 * revision, so several peers add to one trace without exchanging messages.
 *
 *   job KIND ── the phases of a move      sent by the peer at which the span ends
 *   rollout FLEET ─┬─ wave N              sent by the mesh's leader when the span ends; all peers note when it begins
 *                  └─ site STATE          sent by the leader of that site
 */
import { hash } from 'node:crypto'
import type { SiteFleetState } from '../../../protocols/fleets.ts'
import type { JournalEntry } from '../../../storage/journal.ts'
import type { EventParams } from '../../base/events/events.ts'
import { RESULTS } from '../../state/fleets/fleet-judge.ts'
import {
  candidateOf,
  type ListedRevision,
  type MeshFleet,
  newestNumber,
} from '../../state/fleets/mesh-fleets.ts'

export type Span = {
  readonly traceId: string
  readonly spanId: string
  readonly parentId: string | undefined
  readonly name: string
  readonly startMs: number
  readonly endMs: number
  readonly attributes: Readonly<Record<string, string | number>>
  readonly error?: string | undefined
}
type Begun = Omit<Span, 'endMs'>

export class Spans {
  readonly #peer: string
  readonly #send: (span: Span) => void
  /** The spans that have begun and not ended: one for each running move, and two for each fleet. */
  readonly #open = new Map<string, Begun>()
  /** The fleets as last seen. They are copies, because the state machine changes its state in place. */
  #fleets = new Map<string, MeshFleet>()

  constructor(peer: string, send: (span: Span) => void) {
    this.#peer = peer
    this.#send = send
  }

  sawEvent({ atMs, code, params }: JournalEntry, startOf: (job: string) => string | undefined): void {
    if (code === 'move-phase') {
      const { job, phase } = params as EventParams<'move-phase'>
      this.#end(job, atMs)
      this.#open.set(job, this.#child(job, phase, atMs, { job }))
    } else if (code === 'job-ended' || code === 'job-failed') {
      const { downtimeMs, job, kind, name, seconds, state, why, wireBytes } =
        params as EventParams<'job-ended'>
      const startMs = Date.parse(startOf(job) ?? '') || atMs - 1_000 * seconds
      const attributes = { job, subject: name, state, wire_bytes: wireBytes, downtime_ms: downtimeMs }
      const error = state === 'failed' ? why : undefined
      this.#end(job, atMs)
      this.#send({ ...rootOf(job), name: `job ${kind}`, startMs, endMs: atMs, attributes, error })
    } else if (code === 'fleet-site') this.#sawSite(params as EventParams<'fleet-site'>, atMs)
  }

  sawFleets(fleets: readonly MeshFleet[], isLeader: boolean, nowMs: number): void {
    for (const fleet of fleets) {
      const before = this.#fleets.get(fleet.name)
      const key = `wave ${fleet.name}`
      if (before === undefined || placeOf(before) !== placeOf(fleet)) {
        if (isLeader) this.#end(key, nowMs)
        const candidate = candidateOf(fleet)
        const about = { fleet: fleet.name, revision: newestNumber(fleet) }
        if (candidate === undefined) this.#open.delete(key)
        else this.#open.set(key, this.#child(subjectOf(candidate), `wave ${fleet.wave}`, nowMs, about))
      }
      for (const listed of isLeader ? fleet.revisions : [])
        if (listed.end !== undefined && numbered(before, listed.number)?.end === undefined)
          this.#send(rolloutOf(fleet.name, listed, nowMs))
    }
    this.#fleets = new Map(fleets.map((fleet) => [fleet.name, structuredClone(fleet)]))
  }

  /**
   * Ends the span of the site's previous rollout state, and begins the next. A final state gets a span without
   * duration.
   */
  #sawSite({ fleet, revision, state, why }: EventParams<'fleet-site'>, atMs: number): void {
    const key = `site ${fleet}`
    const listed = numbered(this.#fleets.get(fleet), revision)
    this.#end(key, atMs)
    if (listed === undefined) return
    const span = this.#child(subjectOf(listed), `site ${state}`, atMs, {
      fleet,
      revision,
      ...(why && { why }),
    })
    const result = RESULTS[state as SiteFleetState]
    if (result === 'pending' || result === 'begun') this.#open.set(key, span)
    else this.#send({ ...span, endMs: atMs, error: result === 'failed' ? why : undefined })
  }

  #child(subject: string, name: string, startMs: number, attributes: Span['attributes']): Begun {
    const { spanId: parentId, traceId } = rootOf(subject)
    const { spanId } = rootOf(`${subject} ${this.#peer} ${name} ${startMs}`)
    return { traceId, spanId, parentId, name, startMs, attributes }
  }

  #end(key: string, endMs: number): void {
    const begun = this.#open.get(key)
    this.#open.delete(key)
    if (begun !== undefined) this.#send({ ...begun, endMs })
  }
}

function rootOf(subject: string): Pick<Span, 'parentId' | 'spanId' | 'traceId'> {
  const digest = hash('sha256', subject)
  return { traceId: digest.slice(0, 32), spanId: digest.slice(32, 48), parentId: undefined }
}

const placeOf = (fleet: MeshFleet): string => `${candidateOf(fleet)?.number} ${fleet.wave}`

/**
 * Returns the key of a revision's trace. The hash of the revision's file is unique, because the file names the mesh,
 * the fleet and the revision's number.
 */
const subjectOf = ({ file }: ListedRevision): string => file.image

const numbered = (fleet: MeshFleet | undefined, wanted: number): ListedRevision | undefined =>
  fleet?.revisions.find(({ number }) => number === wanted)

function rolloutOf(fleet: string, listed: ListedRevision, endMs: number): Span {
  const { atMs: startMs, end: state = '', number: revision, stoppedBy } = listed
  const error = state === 'withdrawn' && stoppedBy ? `failed at ${stoppedBy.names.join(', ')}` : undefined
  const attributes = { fleet, revision, state }
  return { ...rootOf(subjectOf(listed)), name: `rollout ${fleet}`, startMs, endMs, attributes, error }
}
