/** Moves as the steps of a plan: `vm move web db`, `peer drain --move-vms`. Each VM moves after those that it depends on. */
import { refusedPinned } from '../../../../migration/move/mode.ts'
import type { Code } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { all } from '../../../base/tasks.ts'
import type { Answer, Params } from '../../../rpc/operations.ts'
import type { PlanDraft, Step } from '../../../state/plans.ts'
import { type Asker, refused, type Scene, type StepKind } from './step-kind.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'

type MoveTerms = Omit<Params<'vm.move-batch'>, 'names' | 'isEager'>
type Movable = { readonly name: string; readonly dependsOn: readonly string[] }
export type Moves = Params<'vm.move-batch'> & {
  readonly drains?: { readonly id: PeerId; readonly name: string }
}

/** The move starts then, without a forecast. */
const FORECAST_MS = 15_000
/** Until the job exists: both ends check the move first. */
const START_MS = 30_000
/** Fewer requests than a peer takes from another at once. */
const SHOWN_AT_ONCE = 8
/** VMs in the subject of a job. */
const NAMED_MAX = 3

export const SITE_UNREACHABLE = 'no peer of that site is connected'
const PASSING: ReadonlySet<string> = new Set<Code>([
  'PEER_UNREACHABLE',
  'PEER_BUSY',
  'STOPPING',
  'TIMEOUT',
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'PROPOSAL_DROPPED',
])

/** VMs that depend on each other keep their order. */
export function inMoveOrder<T extends Movable>(vms: readonly T[]): T[] {
  const ordered = new Set<T>()
  const seen = new Set<T>()
  const add = (vm: T): void => {
    if (seen.has(vm)) return
    seen.add(vm)
    for (const each of vms) if (vm.dependsOn.includes(each.name)) add(each)
    ordered.add(vm)
  }
  for (const vm of vms) add(vm)
  return [...ordered]
}

/** A VM that is not found gets a step that has failed. `done` also gets the names of the sites of the others. */
export function draftMoves(
  rpc: Asker,
  { drains, isEager, names, ...terms }: Moves,
  id: string,
  done: (plan: PlanDraft, sites: string[]) => void,
): void {
  const show = (typed: string, shown: (vm: Movable & Shown) => void): void =>
    rpc.callLocal('vm.show', { name: typed }, (outcome) => {
      const { spec, vm } = outcome.ok ? outcome.value : {}
      shown({ typed, outcome, name: vm?.name ?? typed, dependsOn: spec?.dependsOn ?? [] })
    })
  const drafted = (found: (Movable & Shown)[]): void => {
    const vms = inMoveOrder(found)
    const steps = vms.map(({ dependsOn, name, outcome, typed }, at): Step => ({
      kind: 'move',
      subject: outcome.ok ? outcome.value.vm.id : typed,
      name,
      typed,
      needs: vms.slice(0, at).flatMap((each, earlier) => (dependsOn.includes(each.name) ? [earlier] : [])),
      waits: outcome.ok && outcome.value.vm.hostState === 'alive',
      job: '',
      ...(outcome.ok ? { state: 'pending' } : refused(outcome.failure)),
    }))
    const named = vms.slice(0, NAMED_MAX).map(({ name }) => name.slice(0, 64))
    const more = vms.length > NAMED_MAX ? ` and ${vms.length - NAMED_MAX} more` : ''
    const plan = {
      id,
      kind: drains ? 'drain' : 'move-batch',
      subject: drains?.name ?? `${named.join(', ')}${more}`,
      terms: JSON.stringify(terms),
      isEager,
      // All start together, or all wake at the same hour.
      isStrict: isEager || terms.window !== undefined || terms.cheapestHours !== undefined,
      isForeign: false,
      ...(drains && { drains: drains.id }),
      steps,
    }
    done(plan, [...new Set(vms.flatMap(({ outcome }) => (outcome.ok ? [outcome.value.vm.site] : [])))])
  }
  all(new Set(names), show, drafted, SHOWN_AT_ONCE)
}

type Shown = { readonly typed: string; readonly outcome: Outcome<Answer<'vm.show'>> }

export const MOVE: StepKind = {
  locate({ plan, rpc, step }, done) {
    rpc.callLocal('vm.show', { name: step.subject }, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const { spec, vm } = outcome.value
      if (plan.drains !== undefined && vm.hostId !== plan.drains) return done(ok(undefined))
      const why = limitOf(spec, 'move')
      if (why !== undefined) return done(failed({ code: 'MOVE_REFUSED', vm: vm.name, why }))
      // A host of an earlier version would move it.
      done(spec.policy === 'pinned' ? failed(refusedPinned(vm.name)) : ok(vm.hostId))
    })
  },

  measure(scene, peer, done) {
    const params = paramsOf(scene)
    const answered: Done<Answer<'vm.forecast'>> = (outcome) => {
      if (outcome.ok) return done(ok({ atOnce: outcome.value.atOnce ?? 1, forecast: brief(outcome.value) }))
      const { code } = outcome.failure
      done(
        code === 'UNSUPPORTED' || code === 'TIMEOUT' || code === 'BUDGET_SPENT' ? ok({ atOnce: 1 }) : outcome,
      )
    }
    const method = params.checks === undefined ? 'vm.forecast' : 'vm.rehearse'
    toDestination(
      scene,
      (to, asked) => scene.rpc.call(peer, method, { ...params, to }, asked, { timeoutMs: FORECAST_MS }),
      answered,
    )
  },

  start(scene, after, done) {
    const { job, peer: host = '' } = scene.step
    const params = { ...paramsOf(scene), assigned: { job, host }, ...(after.length > 0 && { after }) }
    toDestination<Answer<'vm.move'>>(
      scene,
      (to, asked) => scene.rpc.call(host, 'vm.move', { ...params, to }, asked, { timeoutMs: START_MS }),
      done,
    )
  },

  isPassing: ({ code, error }) => PASSING.has(code) || error.endsWith(SITE_UNREACHABLE),
}

/** A drain has to empty its host, so it takes any other if the planned one refuses. */
function toDestination<T>(scene: Scene, ask: (to: string, done: Done<T>) => void, done: Done<T>): void {
  const [{ to }, planned] = [paramsOf(scene), scene.step.planned?.to]
  if (planned === undefined || scene.plan.drains === undefined) return ask(planned ?? to, done)
  ask(planned, (outcome) =>
    outcome.ok || outcome.failure.code === 'TIMEOUT' ? done(outcome) : ask(to, done),
  )
}

const paramsOf = ({ plan, step }: Scene): Params<'vm.forecast'> => ({
  ...(JSON.parse(plan.terms) as MoveTerms),
  name: step.subject,
})

/** A step keeps about a kilobyte of it. */
const brief = ({ choice, ...forecast }: Answer<'vm.forecast'>): Answer<'vm.forecast'> => ({
  ...forecast,
  ...(choice && { choice: { offers: choice.offers.slice(0, 2), refusals: choice.refusals.slice(0, 1) } }),
})
