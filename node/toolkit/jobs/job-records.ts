/** Jobs in the store. No decision about a VM depends on them, so a damaged record is deleted, and the seal does not cover them. */
import { codec } from '../../../protocols/codec.ts'
import { optional, record, text } from '../../../protocols/shape.ts'
import { JOB_RECORD_BYTES_MAX } from '../../../protocols/limits.ts'
import { hasSum, withSum } from '../../../storage/checksums.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op, Store } from '../../../storage/store.ts'
import type { JobView } from '../../rpc/views.ts'

export type JobRecord = {
  readonly view: JobView
  /** What was asked for, in the form of its kind: with it the job goes on after a restart. */
  order: unknown
}

/** Of an error or a result. A record has about ten such texts. */
const TEXT_MAX = 1_000

/** `job/<id>`. Both fields are JSON. */
const jobRecord = codec(
  'job',
  record({ view: text(JOB_RECORD_BYTES_MAX), order: optional(text(JOB_RECORD_BYTES_MAX)) }),
)

export const forgetOp = (id: string): Op => ({ kind: 'del', key: key('job', id) })

export function jobOp({ order, view }: JobRecord): Op {
  const at = key('job', view.id)
  const asked = JSON.stringify(order ?? null)
  const fits = order !== undefined && Buffer.byteLength(asked) <= JOB_RECORD_BYTES_MAX
  const value = jobRecord.encode({ view: clippedJson(view, TEXT_MAX), ...(fits && { order: asked }) })
  return { kind: 'put', key: at, value: withSum(at, value) }
}

/** By id, so the oldest first; undefined for a damaged one. */
export const jobsIn = (store: Pick<Store, 'recovered'>): [id: string, JobRecord | undefined][] =>
  store.recovered(key('job')).map(([at, value]) => {
    const id = at.slice(key('job').length)
    if (!hasSum(at, value)) return [id, undefined]
    const { order, view } = jobRecord.decode(value)
    return [id, { view: JSON.parse(view) as JobView, order: order && (JSON.parse(order) as unknown) }]
  })

/** JSON in which no text is longer than `lengthMax`, and no list longer than 8. */
export const clippedJson = (value: unknown, lengthMax: number): string =>
  JSON.stringify(value, (_, each: unknown) =>
    typeof each === 'string' ? each.slice(0, lengthMax) : Array.isArray(each) ? each.slice(0, 8) : each,
  )
