/** `vm snapshot create` and `delete`. Both concern the holders alone, so they need no quorum. */
import { SNAPSHOTS_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { all } from '../../base/tasks.ts'
import type { Taken } from '../../drivers/moment.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost } from '../../toolkit/old/forwarding.ts'
import { choose, findPointsCb, viewing } from './catalog.ts'
import { captureSoon, describePoint, runJob } from './point-jobs.ts'
import { compareEpochs } from '../../../protocols/epoch.ts'
import { join, SHARED_MOMENT } from './shared-moment.ts'
import { limitOf } from '../../vm/runtime-limits.ts'
import { specOf } from '../../vm/stored-spec.ts'

/** Names of snapshots that are being made, with the id of their VM. */
const reserved = new WeakMap<Context['points'], Set<string>>()

export const SNAPSHOTS = {
  ...SHARED_MOMENT,

  'vm.snapshot'(context, call) {
    const { done, params } = call
    atHost(context, call, (vm) =>
      findPointsCb(context, vm.id, true, (found) => {
        if (!found.ok) return done(found)
        const making = reserved.get(context.points) ?? new Set()
        reserved.set(context.points, making)
        const known = [...found.value.points, ...context.points.holdings.of(vm.id).map(({ point }) => point)]
        const taken = new Set(known.flatMap(({ snapshot }) => snapshot ?? []))
        const isFree = (name: string): boolean => !taken.has(name) && !making.has(`${vm.id} ${name}`)
        const { description, freeze, group, memory, snapshot = firstFree(isFree) } = params
        if (!isFree(snapshot)) return done(failed({ code: 'NAME_TAKEN', what: 'snapshot', name: snapshot }))
        if (taken.size >= SNAPSHOTS_MAX) {
          const why = `${vm.name} has ${SNAPSHOTS_MAX} snapshots, and no VM has more`
          return done(failed({ code: 'USAGE', why, next: `godwit vm snapshot list ${vm.name}` }))
        }
        const noMemory =
          memory && limitOf(specOf({ spec: context.vms.startedSpec(vm.id) ?? vm.spec }), 'saved memory')
        if (noMemory) return done(failed({ code: 'USAGE', why: noMemory, next: 'the same without --memory' }))
        if (memory && !context.vms.runs(vm.id)) {
          const state = context.vms.hasGuest(vm.id) ? 'paused' : 'stopped'
          return done(failed({ code: 'ILLEGAL_STATE', vm: vm.name, state, wanted: 'saved with its memory' }))
        }
        const member = group === undefined ? undefined : join(context, vm.id, group)
        making.add(`${vm.id} ${snapshot}`)
        runJob(context, { kind: 'snapshot', subject: vm.name }, done, (job) => {
          let why: string | undefined
          const taken = (now: Taken): void => void (why = now.whyNotFrozen)
          const moment = { freeze, memory, taken, ...(member && { meet: member.meet }) }
          const order = { cause: 'snapshot', snapshot, moment, ...(description && { description }) } as const
          captureSoon(
            context,
            job,
            vm.id,
            order,
            context.bugs.ensure((made) => {
              making.delete(`${vm.id} ${snapshot}`)
              member?.end(made)
              if (!made.ok) return job.end(made)
              const guest = `${made.value.guest}${memory ? ', with its memory' : ''}`
              job.end(ok({ ...describePoint(made.value), guest, ...(why && { notFrozen: why }) }))
            }),
          )
        })
      }),
    )
  },

  'vm.snapshot.delete'(context, { params, done }) {
    findPointsCb(context, params.name, false, (found) => {
      if (!found.ok) return done(found)
      const chosen = choose(found.value, params)
      if (!chosen.ok) return done(chosen)
      const { holders, id, vm } = chosen.value
      all(
        holders,
        ({ peer }, next: Done<unknown>) => context.rpc.call(peer, 'point.delete', { name: vm, id }, next),
        (outcomes) =>
          done(outcomes.find((each) => !each.ok) ?? ok(viewing(context, found.value)(chosen.value))),
      )
    })
  },

  'point.delete'({ config, points: { holdings }, vms }, { params: { id, name, takenUnder }, done }) {
    const last = (vms.grantOf(name) ?? vms.promiseOf(name))?.epoch
    if (takenUnder && last && compareEpochs(last, takenUnder) >= 0) return done(ok({}))
    if (holdings.of(name).some(({ point, role }) => point.id === id && role === 'replica')) {
      const { peerName } = config.identity
      const next = `godwit vm replica delete ${name} --point ${id}, on ${peerName}`
      return done(
        failed({ code: 'USAGE', why: `the point stays on ${peerName}, which holds it as a replica`, next }),
      )
    }
    const own = holdings.of(name).filter(({ point, role }) => point.id === id && role === 'own')
    holdings.remove(
      name,
      own.map(({ point }) => point),
      (outcome) => done(outcome.ok ? ok({}) : outcome),
    )
  },
} satisfies HandlersCb

/** snap1, snap2, … */
function firstFree(isFree: (name: string) => boolean): string {
  let number = 1
  while (!isFree(`snap${number}`)) number++
  return `snap${number}`
}
