/**
 * `vm copy` and `vm restore --as`: a new VM from a point. It shares the point's images, and goes to the peer that has them if it fits there.
 * That is the VM's host, or the peer at which the command is typed when the VM is gone or its host is unreachable.
 */
import { POINTS } from '../../../protocols/features.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { copiedSpec } from '../../vm/copied-spec.ts'
import { vmName, type VmSpec } from '../../vm/spec.ts'
import { specOf, writeSpec } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import { findVm, uniqueNameOf } from '../../toolkit/lookup.ts'
import { showVm } from '../vms/list.ts'
import { choose, findPointsCb } from './catalog.ts'
import {
  cancelled,
  captureSoon,
  describePoint,
  fetchPoint,
  notStarted,
  type PointJob,
  runJob,
  untilStarted,
} from './point-jobs.ts'
import { originOf } from './restore.ts'
import { withWakeCb } from '../placement/sleep-placement.ts'
import type { Answer } from '../../rpc/operations.ts'

/** Of the point from which a VM is copied. The copy keeps its images by itself from then on. */
const SOURCE_KEEP_MS = 3_600_000

export const COPY = {
  'vm.copy'(context, call) {
    const { atMs, name, point } = call.params
    if (point === undefined && atMs === undefined)
      return atHost(context, call, ({ id, name: subject }) =>
        begin(context, call, subject, (job, done) =>
          captureSoon(context, job, id, { cause: 'copy', keepMs: SOURCE_KEEP_MS }, done),
        ),
      )
    const vm = findVm(context, name)
    if (vm.ok && context.observation.liveness.reaches(vm.value.host) && call.hops === 0)
      return context.rpc.forward(
        vm.value.host,
        { ...call, params: { ...call.params, name: vm.value.id } },
        SETTLE_MS,
      )
    findPointsCb(context, name, false, (found) => {
      const chosen = found.ok ? choose(found.value, call.params) : found
      if (!chosen.ok) return call.done(chosen)
      begin(context, call, chosen.value.name, (job, done) => fetchPoint(context, job, chosen.value, done))
    })
  },
} satisfies HandlersCb

function begin(
  context: Context,
  { done, params }: CallOfCb<'vm.copy'>,
  subject: string,
  get: (job: PointJob, done: Done<Point>) => void,
): void {
  const refused = context.agreement.site.lacks(POINTS) ?? whyNotNamed(context, params.as)
  if (refused !== undefined) return done(failed(refused))
  runJob(context, { kind: 'copy', subject }, done, (job) =>
    get(job, (point) => (point.ok ? createFrom(context, job, point.value, params) : job.end(point))),
  )
}

export function whyNotNamed({ agreement }: Context, name: string) {
  const [issue] = vmName.safeParse(name).error?.issues ?? []
  if (issue !== undefined) return { code: 'USAGE', why: `${name}: ${issue.message}` } as const
  const isTaken = Object.values(agreement.site.state.vms).some((vm) => vm.name === name)
  return isTaken ? ({ code: 'NAME_TAKEN', what: 'vm', name } as const) : undefined
}

/** Ends the job once the new VM runs, or exists if it is not to start. It goes to `host` or this peer if it fits there, and its host downloads what it lacks. */
export function createFrom(
  context: Context,
  job: PointJob,
  point: Point,
  {
    as,
    host,
    isolated,
    isTwin = false,
    start,
    replaces,
  }: Pick<CallOfCb<'vm.copy'>['params'], 'as' | 'isolated' | 'start'> & {
    readonly host?: string
    /** Its guest is the same machine as that of the point. */
    readonly isTwin?: boolean
    readonly replaces?: string
  },
  spec = copiedSpec(specOf(point), as, isolated),
): void {
  const { agreement, config, rpc } = context
  if (job.isCancelled()) return job.end(cancelled(`the copy of ${point.name}`))
  const { userData, ...origin } = { ...originOf(job.id, point), lineage: [] }
  const terms = {
    spec: writeSpec(spec),
    ...(replaces && { replaces }),
    disks: point.disks,
    host: host ?? config.identity.peer,
    start,
    origin: { ...origin, ...(spec.cloudInit && userData && { userData }) },
  }
  job.phase('starting')
  const create = (answer: Done<Answer<'vm.create-from'>>): void =>
    rpc.callLocal('vm.create-from', { ...terms, ...(isTwin && { twinOf: point.vm }) }, (created) => {
      // A leader of an older version gives it an id like any other.
      if (isTwin && !created.ok && created.failure.code === 'UNSUPPORTED')
        rpc.callLocal('vm.create-from', terms, answer)
      else answer(created)
    })
  withWakeCb(context, create, (created) => {
    if (!created.ok) return job.end(created)
    const { id } = created.value
    let isSeen = false
    untilStarted(context, job, as, () => {
      const vm = agreement.site.state.vms[id]
      if (vm === undefined) return isSeen ? failed({ code: 'NOT_FOUND', what: 'vm', name: as }) : undefined
      isSeen = true
      const { state, why } = showVm(context, vm)
      if (state === 'failed') return failed(notStarted(as, why))
      if (vm.wanted === 'running' && state !== 'running') return undefined
      const renamed = renamedVolumes(spec, specOf(vm)).join('; ')
      return ok({
        ...describePoint(point),
        copy: as,
        id,
        on: uniqueNameOf(context, vm.host),
        ...(renamed && { renamed }),
      })
    })
  })
}

/** The site's log gives a volume another name if its own is taken. */
const renamedVolumes = (asked: VmSpec, created: VmSpec): string[] =>
  asked.disks.flatMap(({ volume }, at) => {
    const given = created.disks[at]?.volume
    if (volume === undefined || volume === given) return []
    return `volume ${volume} is ${given ?? 'an ordinary disk'} now, because the site has another ${volume}`
  })
