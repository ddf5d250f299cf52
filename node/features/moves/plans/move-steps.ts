/**
 * Runs moves as the steps of a plan, for `vm move web db` and `peer drain --move-vms`. Each VM moves after the VMs that
 * it depends on.
 */
import { refusedPinned } from '../../../../migration/move/mode.ts'
import type { Code } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../../base/routine.ts'
import type { Answer, Params } from '../../../rpc/operations.ts'
import type { PlanDraft, Step } from '../../../state/plans.ts'
import { ask, askHere } from '../../../toolkit/ask.ts'
import { type Asker, refused, type Scene, type StepKind } from './step-kind.ts'
import { whyUnmovable } from '../../../vm/runtime-limits.ts'

type MoveTerms = Omit<Params<'vm.move-batch'>, 'names' | 'isEager'>
type Movable = { readonly name: string; readonly dependsOn: readonly string[] }
export type Moves = Params<'vm.move-batch'> & {
  readonly drains?: { readonly id: PeerId; readonly name: string }
}

/** The timeout for forecasting a move that is a step of a plan. After it, the move starts without a forecast. */
const FORECAST_MS = 15_000
/** The timeout for creating a move's job, which includes the checks at both hosts. */
const START_MS = 30_000
/** The number of parallel `vm.show` requests. It is below the number that a peer accepts from another peer at once. */
const SHOWN_AT_ONCE = 8
/** The most VMs that are named in the subject of a job. */
const NAMED_MAX = 3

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

/** Sorts VMs so that each comes after the VMs that it depends on. Otherwise the given order is kept. */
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

/**
 * Drafts a plan that moves the named VMs. A VM that is not found gets a failed step. `sites` lists the sites of the VMs
 * that were found.
 */
export function* draftMoves(
  rpc: Asker,
  { drains, isEager, names, ...terms }: Moves,
  id: string,
): Routine<{ plan: PlanDraft; sites: string[] }> {
  function* show(typed: string) {
    const outcome = yield* attempt(askHere({ rpc }, 'vm.show', { name: typed }))
    const { spec, vm } = outcome.ok ? outcome.value : {}
    return { typed, outcome, name: vm?.name ?? typed, dependsOn: spec?.dependsOn ?? [] }
  }
  const vms = inMoveOrder(yield* parallel(new Set(names), show, SHOWN_AT_ONCE))
  const steps = vms.map(({ dependsOn, name, outcome, typed }, at): Step => ({
    kind: 'move',
    subject: outcome.ok ? outcome.value.vm.id : typed,
    name,
    // A site's VMs are given by id, and shown by name.
    typed: siteSubject(terms) && outcome.ok ? `${outcome.value.vm.site}/${name}` : typed,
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
    subject: drains?.name ?? siteSubject(terms) ?? `${named.join(', ')}${more}`,
    terms: JSON.stringify(terms),
    isEager,
    // The cutovers need a strict order if all moves start together, or all wait for the same window.
    isStrict: isEager || terms.window !== undefined || terms.cheapestHours !== undefined,
    isForeign: false,
    ...(drains && { drains: drains.id }),
    steps,
  }
  const sites = new Set(vms.flatMap(({ outcome }) => (outcome.ok ? [outcome.value.vm.site] : [])))
  return { plan, sites: [...sites] }
}

/** Returns the subject of a plan of `site evacuate` or `site return`, by which a repeated command finds the plan. */
export function siteSubject({ evacuates, returns, to }: MoveTerms): string | undefined {
  if (evacuates !== undefined) return `the VMs of ${evacuates} to ${to}`.slice(0, 256)
  return returns && `the VMs of ${to} back`
}

export const MOVE: StepKind = {
  *locate({ plan, rpc, step }) {
    const { returns, to } = JSON.parse(plan.terms) as MoveTerms
    const { spec, vm } = yield* askHere({ rpc }, 'vm.show', { name: step.subject })
    if (plan.drains !== undefined && vm.hostId !== plan.drains) return undefined
    // A site's log records that a VM has left a moment after its move has ended.
    if (returns && vm.site === to && vm.job !== '')
      refuse({ code: 'PEER_BUSY', peer: vm.host, what: `the move of ${vm.name}` })
    const why = whyUnmovable(spec, returns === true)
    if (why !== undefined) refuse({ code: 'MOVE_REFUSED', vm: vm.name, why })
    if (spec.policy === 'pinned') refuse(refusedPinned(vm.name))
    return vm.hostId
  },

  *measure(scene, peer) {
    const params = paramsOf(scene)
    const method = params.checks === undefined ? 'vm.forecast' : 'vm.rehearse'
    const forecast = (to: string) => ask(scene, peer, method, { ...params, to }, { timeoutMs: FORECAST_MS })
    const made = yield* attempt(toDestination(scene, forecast))
    if (made.ok) return { atOnce: made.value.atOnce ?? 1, forecast: brief(made.value) }
    const { code } = made.failure
    if (code === 'UNSUPPORTED' || code === 'TIMEOUT' || code === 'BUDGET_SPENT') return { atOnce: 1 }
    refuse(made.failure)
  },

  start(scene, after) {
    const { job, peer: host = '' } = scene.step
    const params = { ...paramsOf(scene), assigned: { job, host }, ...(after.length > 0 && { after }) }
    return toDestination(scene, (to) =>
      ask(scene, host, 'vm.move', { ...params, to }, { timeoutMs: START_MS }),
    )
  },

  isPassing: ({ cause, code }) => PASSING.has(code) || cause?.code === 'site-unreachable',
}

/**
 * Makes a request with the destination that a plan has chosen for one of its moves. A drain must empty its host, so it
 * falls back to any other host if the planned host refuses.
 */
function* toDestination<T>(scene: Scene, request: (to: string) => Routine<T>): Routine<T> {
  const { to } = paramsOf(scene)
  const planned = scene.step.planned?.to
  if (planned === undefined || scene.plan.drains === undefined) return yield* request(planned ?? to)
  const outcome = yield* attempt(request(planned))
  return outcome.ok || outcome.failure.code === 'TIMEOUT' ? must(outcome) : yield* request(to)
}

const paramsOf = ({ plan, step }: Scene): Params<'vm.forecast'> => ({
  ...(JSON.parse(plan.terms) as MoveTerms),
  name: step.subject,
})

/** Shortens a move's forecast, because a step of a plan stores only about a kilobyte of it. */
const brief = ({ choice, ...forecast }: Answer<'vm.forecast'>): Answer<'vm.forecast'> => ({
  ...forecast,
  ...(choice && { choice: { offers: choice.offers.slice(0, 2), refusals: choice.refusals.slice(0, 1) } }),
})
