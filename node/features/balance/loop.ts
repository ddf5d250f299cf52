/**
 * Runs automatic rebalancing. The leader of a site with several hosts plans once for each interval of the load history,
 * and soon after its log has changed. It needs no other site.
 *
 *   steps ──mode auto, within its hours and budget──▶ a plan in the log (../moves/plans/plans.ts); no round until that has ended
 *     └──▶ advice in the log, which every peer of the site shows and an operator may accept
 *
 * Invariant: a round that finds the same causes as the current advice writes nothing, neither to the log nor to the
 * journal.
 */
import { ADVICE_NOTICES_MAX, REBALANCE_STEPS_MAX } from '../../../protocols/limits.ts'
import { attemptIsolated, type Routine } from '../../base/routine.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { problemOf, reasonText } from '../../placement/planner/steps.ts'
import { causesOf, clip, idOf, movesIn, recommendationOf } from '../../placement/policy/advice.ts'
import { movesLeft, pausedBy } from '../../placement/policy/past-moves.ts'
import { isOpen, policyOf } from '../../placement/policy/site-policy.ts'
import type { Advice } from '../../state/policies.ts'
import { memory } from '../../toolkit/feature.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { hostsOfSite, RECORDED_MS } from '../placement/load.ts'
import { planInProgress, type Proposal, propose, startSteps, survey } from './survey.ts'
import type { Context } from './context.ts'

/**
 * The delay before planning after a change of the site's log. Commands come in bursts, and a new leader must first hear
 * from its hosts.
 */
const SETTLE_MS = 10_000
/**
 * After a change of the site's log, the leader waits this many times as long as its last round of planning took. That
 * bounds the share of its time spent on planning.
 */
const IDLE_TIMES = 20
/**
 * A notice of high load stays until the load falls to this fraction of its threshold, so that load near the threshold
 * is reported only once.
 */
const HYSTERESIS = 0.9

export const adviceOf = ({ agreement }: Context): Advice | undefined => agreement.site.state.advice

/** The duration of the last planning round, which is undefined before a leader's first round. */
const lastRound = memory((): { tookMs: number | undefined } => ({ tookMs: undefined }))

export const BALANCING: Loop<Context> = {
  name: 'balancing',
  on: 'site-leader',
  // The loop also runs while the site's log holds rebalancing advice, so that a site that has lost its VMs or hosts
  // withdraws that advice.
  due: (context) => adviceOf(context) !== undefined || hostsOfSite(context).length > 1,
  delayMs(context) {
    const { tookMs } = lastRound(context)
    if (tookMs === undefined) return SETTLE_MS
    return Math.min(Math.max(SETTLE_MS, IDLE_TIMES * tookMs), nextStepInMs(context))
  },
  *run(context) {
    const { clock } = context.ports
    const startedMs = clock.nowMs()
    // A planning round that fails has cost as much as any other, so it is not repeated sooner.
    const outcome = yield* attemptIsolated(round(context))
    lastRound(context).tookMs = clock.nowMs() - startedMs
    // SETTLE_MS is subtracted, because `delayMs` covers the remaining time until the next load interval.
    return { restMs: nextStepInMs(context) - SETTLE_MS, failure: outcome.ok ? undefined : outcome.failure }
  },
  end(context) {
    lastRound(context).tookMs = undefined
    Object.assign(context.balance, { load: undefined, advice: undefined })
  },
}

function nextStepInMs({ agreement, ports }: Context): number {
  const { stepMs } = policyOf(agreement.site.state)
  // 100 ms are added, because a timer may fire a little early.
  return stepMs - ((ports.clock.wallMs() - RECORDED_MS) % stepMs) + 100
}

function* round(context: Context): Routine {
  if (planInProgress(context) !== undefined) return
  const { site } = context.agreement
  const policy = policyOf(site.state)
  const { coldMoves: movesCold, mode, planner, sleep } = policy
  if (hostsOfSite(context).length < 2 || (!sleep && Object.keys(site.state.vms).length === 0))
    return yield* advise(context, undefined)
  const isOutdated = (): boolean =>
    !context.isReady() ||
    site.role !== 'leader' ||
    policyOf(site.state) !== policy ||
    planInProgress(context) !== undefined
  const snapshot = yield* survey(context, [])
  const noticeAbove = HYSTERESIS * planner.noticeAbove
  const whole = yield* propose(context, snapshot, { ...planner, noticeAbove }, movesCold)
  if (isOutdated()) return
  const hold = (why: string): Routine => advise(context, adviceFor(context, snapshot, whole, why))
  if (mode !== 'auto' || whole.steps.length === 0) return yield* hold('')
  const held = whyHeld(context)
  if (held !== undefined) return yield* hold(held)
  const movesMax = movesLeft(site.state, context.ports.clock.wallMs())
  const fits = movesIn(whole.steps) <= movesMax
  const { steps } = fits ? whole : yield* propose(context, snapshot, { ...planner, movesMax }, movesCold)
  if (isOutdated()) return
  if (steps.length === 0)
    return yield* hold(`the budget has ${movesMax} of ${policy.movesPerDay} moves a day left`)
  yield* startSteps(context, steps, { movesCold, policy: site.state.policies?.at(-1)?.version ?? 0 })
}

function whyHeld({ agreement: { site }, config, ports }: Context): string | undefined {
  const policy = policyOf(site.state)
  const nowMs = ports.clock.wallMs()
  if (!isOpen(policy, () => config.limits.wallTime(nowMs))) return `the policy has hours: ${policy.hours}`
  const job = pausedBy(site.state, nowMs)
  return job && `job ${job} did not succeed, and a pause follows that`
}

function adviceFor(
  context: Context,
  snapshot: Snapshot,
  { cold, problems, steps, unmet }: Proposal,
  held: string,
): Advice | undefined {
  const { agreement, ports } = context
  const { fault } = context.balance
  const standing = adviceOf(context)
  const known = new Set(noticedIn(standing))
  const { noticeAbove } = policyOf(agreement.site.state).planner
  const faults = new Map<string, string>()
  for (const { goal, reason } of unmet) {
    const problem = problemOf(reason)
    // A broken placement rule gets no notice in the rebalancing advice, because it is reported as a separate problem.
    if (goal === 'rules' || problems.includes(problem)) continue
    if (reason.code === 'load' && reason.percent <= 100 * noticeAbove && !known.has(problem)) continue
    if (faults.size < ADVICE_NOTICES_MAX - cold.length) faults.set(reasonText(reason), problem)
  }
  const notices = [...faults.keys(), ...cold].map(clip)
  const noticeKeys = [...faults.values(), ...cold].map(clip)
  if (steps.length + notices.length === 0 && fault === '') return undefined
  const causes = causesOf(snapshot, { problems, steps })
  if (standing?.causes === causes) return { ...standing, held, notices, noticeKeys, fault }
  return {
    causes,
    atMs: Math.floor(ports.clock.wallMs()),
    steps: steps.slice(0, REBALANCE_STEPS_MAX),
    held,
    notices,
    noticeKeys,
    fault,
  }
}

const keyOf = (advice: Advice | undefined): string | undefined =>
  advice && JSON.stringify([advice.causes, advice.held, advice.fault, noticedIn(advice).toSorted()])

/** Returns the key of the problem behind each notice of the rebalancing advice. */
const noticedIn = (advice: Advice | undefined): readonly string[] =>
  advice?.noticeKeys ?? advice?.notices ?? []

function* advise(context: Context, advice: Advice | undefined): Routine {
  const { agreement, config, ports } = context
  const before = adviceOf(context)
  if (keyOf(advice) === keyOf(before)) return
  yield* proposeSite(context, { kind: 'site-advice', ...(advice && { advice }) })
  const site = config.identity.siteName
  const known = new Set(noticedIn(before))
  const recommended = advice && recommendationOf(agreement.site.state, advice)
  if (recommended && idOf(advice?.steps) !== idOf(before?.steps))
    ports.events.record('balance-recommended', { site, steps: recommended.steps, first: recommended.first })
  for (const [at, why] of advice?.notices.entries() ?? [])
    if (!known.has(noticedIn(advice)[at] ?? '')) ports.events.record('balance-notice', { site, why })
  if (advice === undefined) ports.events.record('balance-settled', { site })
}
