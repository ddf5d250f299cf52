/**
 * Stores new plans in a site's log, and runs the plans of this site while this peer is its leader.
 *
 * A plan belongs to the site of its VMs, which finishes the plan even when it is cut off. A plan with VMs of several
 * sites belongs to the site where the command was typed.
 */
import { parseJson } from '../../../../protocols/ask/answers.ts'
import { needsInvitation } from '../../../toolkit/invitations.ts'
import { namesSigners } from '../../../state/access/signers.ts'
import { type Failure, failureOf } from '../../../../protocols/errors.ts'
import { newUlid } from '../../../../protocols/ids.ts'
import { PROPOSE_MS, REQUEST_MS } from '../../../../protocols/limits.ts'
import { failed, refuse } from '../../../../protocols/outcome.ts'
import { attempt, ownRunner, type Routine, type Runner } from '../../../base/routine.ts'
import { ask } from '../../../toolkit/ask.ts'
import { memory } from '../../../toolkit/feature.ts'
import { recordEnd } from '../../../toolkit/jobs/jobs.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { draftMoves, type Moves, siteSubject } from './move-steps.ts'
import { PlanRunner } from './plan-runner.ts'
import { showPlans } from '../../../toolkit/jobs/plan-view.ts'
import type { Asker } from './step-kind.ts'
import type { JobView } from '../../../rpc/views.ts'
import { siteNamed } from '../../../state/mesh.ts'
import { type Plan, type PlanDraft, planDraft } from '../../../state/plans.ts'
import { generationOf } from '../../../state/recovery.ts'
import { type SiteCommand, siteCommand } from '../../../state/site-machine.ts'
import { reportStart, whyDropped, withDestinations } from '../planned-steps.ts'
import { refusesEntry } from '../../../toolkit/closed-guests.ts'
import { connectedOf, findTarget } from '../../../toolkit/lookup.ts'
import { catchUp, proposeSite, tryToCatchUp } from '../../../toolkit/logs.ts'
import { isResting } from '../../../state/sleep.ts'
import type { Context, Handlers } from '../context.ts'

/** The interval at which the jobs of a plan are polled. */
const LOOK_MS = 250
/** The time that a plan's step waits for an unreachable peer. It equals the time that a move waits for its network link. */
const AWAY_MS = 30 * 60_000

/** The failure for a plan that no log can store. The command line then runs the plan itself. */
const NOT_KEPT: Failure = { code: 'UNSUPPORTED', what: 'a plan of this size' }

const leading = memory((): { plans?: PlanRunner } => ({}))

/**
 * The loop that runs the steps of open plans. A failed step is reported in its plan's job, and not as a failure of the
 * loop.
 */
export const PLAN_STEPS: Loop<Context> = {
  name: 'plan-steps',
  on: 'site-leader',
  due: (context) => openPlans(context).length > 0,
  delayMs: 0,
  *run(context) {
    const plans = (leading(context).plans ??= newPlanRunner(context, yield* ownRunner()))
    plans.advance(openPlans(context).filter((plan) => plan.isCancelled || !isObsolete(context, plan)))
    return { restMs: LOOK_MS }
  },
  end: (context) => leading(context).plans?.advance([]),
}

export const OBSOLETE_PLANS: Loop<Context> = {
  name: 'obsolete-plans',
  on: 'site-leader',
  due: (context) =>
    openPlans(context).flatMap((plan) => (!plan.isCancelled && isObsolete(context, plan) ? plan.id : [])),
  delayMs: 0,
  retryMs: LOOK_MS,
  *run(context, id) {
    const { state } = context.agreement.site
    const plan = state.plans?.[id] as Plan
    // This peer catches up first, because its copy of the mesh's log may not yet have the drain that the plan carries
    // out.
    if (plan.generation === generationOf(state)) yield* catchUp(context, 'mesh')
    if (isObsolete(context, plan)) yield* cancelPlan(context, id)
  },
}

export const openPlans = ({ agreement }: Context): Plan[] =>
  Object.values(agreement.site.state.plans ?? {}).filter(({ endedMs }) => endedMs === undefined)

/**
 * Returns whether a plan must be cancelled. A plan from before a recovery of the site's log is obsolete, because a
 * recovered log may have lost which steps are done. A drain is obsolete after `peer drain --undo`, or after the host's
 * sleep is undone.
 */
function isObsolete(context: Context, { drains, generation }: Plan): boolean {
  const { mesh, site } = context.agreement
  return (
    generation !== generationOf(site.state) ||
    (drains !== undefined && !mesh.state.peers[drains]?.draining && !isResting(site.state, drains))
  )
}

function newPlanRunner(context: Context, runner: Runner): PlanRunner {
  return new PlanRunner({
    runner,
    newId: () => newUlid(context.ports.clock.wallMs(), context.ports.dice),
    rpcFor: ({ isForeign }) => (isForeign ? passingOn(context) : context.rpc),
    *commit(change) {
      yield* commit(context, change.id, { kind: 'plan-step', ...change, atMs: wallMs(context) })
      if (change.to.state === 'running') reportStart(context, change.id, change.step)
    },
    whyDropped: (plan, at) => whyDropped(context, plan, at),
    timeoutMs: AWAY_MS,
  })
}

export function* planMoves(context: Context, moves: Moves): Routine<{ job: string }> {
  const { agreement, config, ports, rpc } = context
  const { plan, sites } = yield* draftMoves(rpc, moves, newUlid(ports.clock.wallMs(), ports.dice))
  const [name = config.identity.siteName, ...others] = sites
  const site = siteNamed(agreement.mesh.state, name)?.id ?? config.identity.site
  if (crossesBorder(context, [name, ...others], moves.to)) refuse(NOT_KEPT)
  if (!isReachable(context, moves.to, site)) for (const step of plan.steps) step.waits = false
  if (others.length > 0 || site === config.identity.site) return yield* store(context, plan)
  const [peer] = connectedOf(context, site)
  if (peer === undefined || !fits(context, plan)) refuse(NOT_KEPT)
  const timeoutMs = 2 * REQUEST_MS + PROPOSE_MS
  return yield* namingJob(
    plan,
    ask(context, peer, 'plan.store', { plan: JSON.stringify(plan) }, { timeoutMs }),
  )
}

export const JOB_PLANS = {
  /** Stores a plan that a peer of another site has drafted. */
  'plan.store': (context, { params }) =>
    store(context, { ...planDraft(parseJson(params.plan, 'plan'), 'plan'), isForeign: true }),

  'vm.move-batch': (context, { params }) => planMoves(context, params),
} satisfies Handlers

export const cancelPlan = (context: Context, id: string): Routine =>
  commit(context, id, { kind: 'plan-cancel', id, atMs: wallMs(context) })

export function* store(context: Context, draft: PlanDraft): Routine<{ job: string }> {
  // This peer first catches up with the site's log, because the same drain may have been typed at another peer a moment
  // ago.
  const isOfSite = draft.subject === siteSubject(JSON.parse(draft.terms || '{}') as Moves)
  if (draft.drains !== undefined || isOfSite) yield* tryToCatchUp(context, 'site')
  const running = openPlans(context).find(
    ({ isCancelled, subject }) => subject === draft.subject && !isCancelled,
  )
  if (isOfSite && running !== undefined) return { job: running.id }
  const placed = yield* withDestinations(context, draft)
  const plan = fits(context, placed) ? placed : draft
  if (!fits(context, plan)) refuse(NOT_KEPT)
  const same = openPlans(context).find(({ drains }) => drains !== undefined && drains === plan.drains)
  // The same command was typed again, for example after a terminal was closed, so it gets the running plan.
  if (same?.terms === plan.terms && !same.isCancelled) return { job: same.id }
  if (same !== undefined) refuse({ code: 'BUSY', vm: plan.subject, by: `drain ${same.id}` })
  yield* namingJob(plan, commit(context, plan.id, { kind: 'plan-start', plan, atMs: wallMs(context) }))
  return { job: plan.id }
}

/**
 * Commits a change to a plan, and waits until this peer's copy of the log has it. The peer whose entry ends the plan
 * records the end in its journal.
 */
function* commit(context: Context, id: string, command: SiteCommand): Routine {
  const { agreement, ports } = context
  const ended = (): JobView | undefined =>
    showPlans(context).find((job) => job.id === id && job.endedAt !== null)
  const hadEnded = ended() !== undefined
  yield* proposeSite(context, command)
  if (agreement.site.role !== 'leader') yield* tryToCatchUp(context, 'site')
  const isOwn = 'atMs' in command && agreement.site.state.plans?.[id]?.endedMs === command.atMs
  const view = !hadEnded && isOwn ? ended() : undefined
  if (view !== undefined) recordEnd(ports.events, view)
}

/** If the answer to `start` is lost, the plan may have started. The failure then names its job. */
function* namingJob<T>({ id }: PlanDraft, start: Routine<T>): Routine<T> {
  const outcome = yield* attempt(start)
  if (outcome.ok) return outcome.value
  const { failure } = outcome
  const check = `godwit job show ${id}`
  if (failure.code === 'PEER_UNREACHABLE') refuse({ ...failure, effect: 'unknown', check })
  refuse(failure.code === 'TIMEOUT' ? { ...failure, next: `${check}: it may have started` } : failure)
}

function fits(context: Context, plan: PlanDraft): boolean {
  try {
    siteCommand.decode(siteCommand.encode({ kind: 'plan-start', plan, atMs: wallMs(context) }))
    return true
  } catch (error) {
    if (failureOf(error).code === 'INTERNAL') throw error
    return false
  }
}

/**
 * Returns an RPC client for a plan from another site. Every host, including this one, treats its requests as forwarded
 * requests when it checks their rights.
 */
const passingOn = (context: Context): Asker => ({
  callLocal: (method, params, done) => context.rpc.callLocal(method, params, done),
  call(peer, method, params, done, options) {
    const request = { from: peer, isPassedOn: true, method, params }
    const refusal = peer === context.config.identity.peer ? refusesEntry(context, request) : undefined
    if (refusal === undefined) context.rpc.call(peer, method, params, done, { ...options, hops: 1 })
    else done(failed(refusal))
  },
})

/**
 * Returns whether a step needs a signature or an invitation at some site. Only the operator's command can sign such a
 * step or has the needed role.
 * @param from The names of the VMs' sites.
 */
function crossesBorder(context: Context, from: readonly string[], to: string): boolean {
  const { state } = context.agreement.mesh
  const target = findTarget(context, to)
  return from.some((name) => {
    const home = siteNamed(state, name)?.id ?? ''
    const there = to !== 'auto' && target.ok ? target.value.site : home
    return (
      (home !== context.config.identity.site && namesSigners(state, home)) ||
      needsInvitation(context, home, there)
    )
  })
}

/** Returns whether the destination's site is reachable. `to` names a peer or a site, or is `auto` for the site `home`. */
function isReachable(context: Context, to: string, home: string): boolean {
  const target = findTarget(context, to)
  const site = to === 'auto' ? home : target.ok && target.value.site
  return site === context.config.identity.site || (site !== false && connectedOf(context, site).length > 0)
}

const wallMs = ({ observation }: Context): number => observation.time().earliestMs
