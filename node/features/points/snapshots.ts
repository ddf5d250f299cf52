/**
 * Handles `vm snapshot create` and `vm snapshot delete`. Both involve only the peers that hold the snapshot, so they
 * need no quorum.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { SNAPSHOTS_MAX } from '../../../protocols/limits.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, parallel, waitFor } from '../../base/routine.ts'
import type { Taken } from '../../drivers/moment.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { limitOf } from '../../vm/runtime-limits.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { type Catalog, choose, findPoints, viewing } from './catalog.ts'
import { captureSoon, describePoint, reportingTo } from './point-jobs.ts'
import { join, SHARED_MOMENT } from './shared-moment.ts'
import type { Context, Handlers } from './context.ts'
import { whyNotWholePoint } from '../../rpc/exact-names.ts'

/** The names of the snapshots that are being made, each prefixed with the id of its VM. */
const reservedOf = memory(() => new Set<string>())

export const SNAPSHOTS = {
  ...SHARED_MOMENT,

  *'vm.snapshot'(context, call) {
    const { description, freeze, group, memory } = call.params
    const vm = yield* atHost(context, call)
    const catalog = yield* findPoints(context, vm.id, true)
    const snapshot = freeName(context, vm, catalog, call.params.snapshot)
    if (memory) refuseIf(whyMemoryNotSaved(context, vm))
    const member = group === undefined ? undefined : join(context, vm.id, group)
    reservedOf(context).add(`${vm.id} ${snapshot}`)
    return yield* startJob(context, { kind: 'snapshot', subject: vm.name }, function* (job) {
      job.atEnd(() => reservedOf(context).delete(`${vm.id} ${snapshot}`))
      let notFrozen: string | undefined
      const taken = (now: Taken): void => void (notFrozen = now.whyNotFrozen)
      const moment = { freeze, memory, taken, ...(member && { meet: member.meet }) }
      const order = { cause: 'snapshot', snapshot, moment, ...(description && { description }) } as const
      const point = yield* reportingTo((made) => member?.end(made), captureSoon(context, job, vm.id, order))
      const { damage } = context.retention
      yield* attempt(damage.refresh())
      if (point.disks.some(({ image }) => damage.images.has(image)))
        refuse({ code: 'SNAPSHOT_DAMAGED', vm: vm.name, snapshot })
      const guest = `${point.guest}${memory ? ', with its memory' : ''}`
      return { ...describePoint(point), guest, ...(notFrozen && { notFrozen }) }
    })
  },

  *'vm.snapshot.delete'(context, { params }) {
    const catalog = yield* findPoints(context, params.name, false)
    const found = must(choose(catalog, params))
    refuseIf(whyNotWholePoint(params.point, found))
    const { holders, id, vm } = found
    yield* parallel(holders, ({ peer }) => ask(context, peer, 'point.delete', { name: vm, id }))
    return viewing(context, catalog)(found)
  },

  *'point.delete'({ config, points: { holdings }, vms }, { params: { id, name, takenUnder } }) {
    const last = (vms.grantOf(name) ?? vms.promiseOf(name))?.epoch
    if (takenUnder && last && compareEpochs(last, takenUnder) >= 0) return {}
    const held = holdings.of(name).filter(({ point }) => point.id === id)
    if (held.some(({ role }) => role === 'replica')) {
      const { peerName } = config.identity
      const next = `godwit vm replica delete ${name} --point ${id}, on ${peerName}`
      refuse({ code: 'USAGE', why: `the point stays on ${peerName}, which holds it as a replica`, next })
    }
    const own = held.filter(({ role }) => role === 'own').map(({ point }) => point)
    yield* waitFor((done) => holdings.remove(name, own, done))
    return {}
  },
} satisfies Handlers

/** Returns the name for a new snapshot. Fails if the name is taken, or if the VM has reached its limit of snapshots. */
function freeName(context: Context, vm: SiteVm, catalog: Catalog, wanted: string | undefined): string {
  const known = [...catalog.points, ...context.points.holdings.of(vm.id).map(({ point }) => point)]
  const taken = new Set(known.flatMap(({ snapshot }) => snapshot ?? []))
  const isFree = (name: string): boolean => !taken.has(name) && !reservedOf(context).has(`${vm.id} ${name}`)
  const name = wanted ?? firstFree(isFree)
  if (!isFree(name)) refuse({ code: 'NAME_TAKEN', what: 'snapshot', name })
  if (taken.size < SNAPSHOTS_MAX) return name
  const why = `${vm.name} has ${SNAPSHOTS_MAX} snapshots, and no VM has more`
  refuse({ code: 'USAGE', why, next: `godwit vm snapshot list ${vm.name}` })
}

/** Returns the first free name of snap1, snap2, … */
function firstFree(isFree: (name: string) => boolean): string {
  let number = 1
  while (!isFree(`snap${number}`)) number++
  return `snap${number}`
}

function whyMemoryNotSaved({ vms }: Context, { id, name, spec }: SiteVm): Failure | undefined {
  const why = limitOf(specOf({ spec: vms.startedSpec(id) ?? spec }), 'saved memory')
  if (why) return { code: 'USAGE', why, next: 'the same without --memory' }
  if (vms.runs(id)) return undefined
  const state = vms.hasGuest(id) ? 'paused' : 'stopped'
  return { code: 'ILLEGAL_STATE', vm: name, state, wanted: 'saved with its memory' }
}
