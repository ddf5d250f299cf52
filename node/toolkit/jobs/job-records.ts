/**
 * The records of jobs in the peer's store. No decision about a VM depends on them, so a damaged record is deleted, and
 * the store's integrity seal does not cover them.
 */
import { codec } from '../../../protocols/codec.ts'
import { optional, record, text } from '../../../protocols/shape.ts'
import { JOB_RECORD_BYTES_MAX } from '../../../protocols/limits.ts'
import { hasSum, withSum } from '../../../storage/checksums.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op, Store } from '../../../storage/store.ts'
import type { JobView } from '../../rpc/views.ts'

export type JobRecord = {
  readonly view: JobView
  /** The job's parameters, in a form that depends on its kind. The job is resumed from them after a restart. */
  order: unknown
}

/** The length limit of an error or a result in a record. A record has about ten such texts. */
const TEXT_MAX = 1_000

/** The record under the key `job/<id>`. Both fields are JSON. */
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

/** Returns the stored jobs ordered by id, so the oldest first. A damaged record is returned as undefined. */
export const jobsIn = (store: Pick<Store, 'recovered'>): [id: string, JobRecord | undefined][] =>
  store.recovered(key('job')).map(([at, value]) => {
    const id = at.slice(key('job').length)
    if (!hasSum(at, value)) return [id, undefined]
    const { order, view } = jobRecord.decode(value)
    return [id, { view: JSON.parse(view) as JobView, order: order && (JSON.parse(order) as unknown) }]
  })

/** Returns a value as JSON, with each string cut to `lengthMax` characters and each list to 8 items. */
export const clippedJson = (value: unknown, lengthMax: number): string =>
  JSON.stringify(value, (_, each: unknown) =>
    typeof each === 'string' ? each.slice(0, lengthMax) : Array.isArray(each) ? each.slice(0, 8) : each,
  )
