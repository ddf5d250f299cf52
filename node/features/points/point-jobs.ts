/** What the jobs on recovery points share: their record, the download of a point, and the waits for a VM's disks and for its start. */
import type { Failure } from '../../../protocols/errors.ts'
import { newUlid, type PeerId, type VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../protocols/points.ts'
import { until } from '../../base/tasks.ts'
import type { Order } from './host/capturer.ts'
import { imagesIn } from './host/holdings.ts'
import { answering } from '../../rpc/call.ts'
import type { JobView } from '../../rpc/views.ts'
import { specOf, unsupportedIn } from '../../vm/stored-spec.ts'
import type { Context } from '../../toolkit/context.ts'
import { SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { type Found, readPointCb } from './catalog.ts'
import { isContainer } from '../../vm/runtimes.ts'

export type PointJob = {
  readonly id: string
  /** Whether an operator has cancelled it. It ends at its next step. */
  readonly isCancelled: () => boolean
  /** Called at its end, and when it is cancelled. */
  readonly atEnd: (undo: () => void) => void
  readonly phase: (phase: string) => void
  readonly end: Done<JobView['result']>
}

/** A start, a shutdown or the hand-over of a move takes less, and so does the capture of a disk that has changed much. */
const BUSY_MS = 30 * 60_000
const AGAIN_MS = 250
/** Each step of a start has a shorter deadline. Another host may have to download the point first. */
const START_MS = 40 * SETTLE_MS

/** Answers with the id of a new job once that is on disk, then runs `work`. A GodwitError that it throws ends the job. */
export function runJob(
  { jobs, ports }: Context,
  { kind, subject }: Pick<JobView, 'kind' | 'subject'>,
  done: Done<{ job: string }>,
  work: (job: PointJob) => void,
): void {
  const id = newUlid(ports.clock.wallMs(), ports.dice)
  const undos: (() => void)[] = []
  const undo = (): void => undos.splice(0).forEach((each) => each())
  let isCancelled = false
  const end: PointJob['end'] = (outcome) => {
    jobs.end(id, outcome.ok ? undefined : outcome.failure, outcome.ok ? { result: outcome.value } : {})
    undo()
  }
  jobs.begin(id, kind, subject, () => {
    isCancelled = true
    undo()
  })
  jobs.accept(id, undefined, () => {
    done(ok({ job: id }))
    const phase = (name: string): void => jobs.progress(id, { phase: name, step: null })
    answering(end, () =>
      work({ id, isCancelled: () => isCancelled, atEnd: (each) => undos.push(each), phase, end }),
    )
  })
}

export const cancelled = (what: string): Parameters<Done<never>>[0] => failed({ code: 'CANCELLED', what })

/** Makes a point of a VM of this host, as soon as nothing else works on its disks. */
export function captureSoon(
  { points, ports, vms }: Context,
  job: Pick<PointJob, 'isCancelled' | 'phase'>,
  vm: VmId,
  order: Order,
  done: Done<Point>,
): void {
  const endMs = ports.clock.nowMs() + BUSY_MS
  const grant = vms.grantOf(vm)
  const name = grant?.name
  // A container needs no agent for that, and its unsynced files would be missing.
  const freezes = grant !== undefined && isContainer(specOf(grant))
  const attempt = (): void => {
    if (job.isCancelled()) return done(cancelled('the recovery point'))
    points.capturer.capture(vm, { ...(freezes && { moment: { freeze: true } }), ...order }, (outcome) => {
      const isBusy = !outcome.ok && outcome.failure.code === 'BUSY' && ports.clock.nowMs() < endMs
      if (isBusy) ports.clock.after(AGAIN_MS, attempt)
      else if (outcome.ok || outcome.failure.code !== 'NOT_GRANTED' || name === undefined) done(outcome)
      else
        done(
          failed({
            code: 'BUSY',
            vm: name,
            by: 'a move or deletion, which has taken it from its host meanwhile',
          }),
        )
    })
  }
  job.phase('capturing')
  attempt()
}

/** Brings all of a point to this peer, where it stays until the job ends. */
export function fetchPoint(context: Context, job: PointJob, found: Found, done: Done<Point>): void {
  const holders = found.holders
    .map(({ peer }) => peer)
    .filter((peer) => peer !== context.config.identity.peer)
  readPointCb(context, found, (read) =>
    read.ok ? pullPoint(context, job, read.value, holders, done) : done(read),
  )
}

/** The same from peers that have its images. */
export function pullPoint(
  context: Context,
  job: PointJob,
  point: Point,
  holders: PeerId[],
  done: Done<Point>,
): void {
  const { jobs, retention } = context
  if (job.isCancelled()) return done(cancelled('the download of the recovery point'))
  for (const use of imagesIn(point).map((image) => retention.use(image))) job.atEnd(() => use.release())
  let isRunning = true
  const download = context.pull(
    { images: contentOf(point.disks, point), onWait: jobs.onWait(job.id), holders, purpose: 'replicas' },
    (cost) => jobs.progress(job.id, { ...cost, phase: 'pulling' }),
    (pulled) => {
      isRunning = false
      done(pulled.ok ? ok(point) : pulled)
    },
  )
  job.atEnd(() => void (isRunning && download.cancel()))
}

/** Refuses a point whose spec has a key that this version does not know. */
export function whyUnsupported(point: Point, kind: 'backup' | 'point' = 'point'): Failure | undefined {
  const [key] = unsupportedIn(point)
  return key === undefined ? undefined : { code: 'UNSUPPORTED', what: `${key} in the spec of the ${kind}` }
}

/** How the start of a VM has ended; undefined while it goes on. */
type Start = Outcome<JobView['result']> | undefined

/** Ends the job with the first result of `look`. */
export function untilStarted({ ports }: Context, job: PointJob, name: string, look: () => Start): void {
  const next = `godwit vm show ${name}`
  const late = failed({ code: 'TIMEOUT', what: `the start of ${name}`, afterMs: START_MS, next })
  until(ports.clock, START_MS, look, (outcome) => job.end(outcome ?? late))
}

/** The start of a VM on this host, under the grant with that origin. */
export function startHere(
  context: Context,
  { id, name }: { readonly id: VmId; readonly name: string },
  origin: string,
  result: JobView['result'],
): Start {
  const { config, vms } = context
  if (vms.grantOf(id)?.origin?.id !== origin) return undefined
  const view = vms.view(id)
  if (view?.state === 'failed') return failed(notStarted(name, view.why))
  return vms.isAsGranted(id)
    ? ok({ ...result, id, on: uniqueNameOf(context, config.identity.peer) })
    : undefined
}

/** A start that fails undoes nothing, and an operator must not think that the VM is as it was. */
export const notStarted = (vm: string, why: string): Failure => ({
  code: 'HYPERVISOR',
  vm,
  why: `${why}; the change stands, and its next start is from the recovery point`,
})

/** For the result of a job. */
export const describePoint = ({ atMs, id, snapshot }: Point): JobView['result'] => ({
  point: id,
  ...(snapshot && { snapshot }),
  time: new Date(atMs).toISOString(),
})
