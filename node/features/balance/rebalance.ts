/**
 * Implements `godwit plan` and `godwit rebalance`. An operator's request is bound by neither the hours nor the budget
 * of the policy.
 */
import { must, refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import type { Host } from '../../placement/filters.ts'
import type { Goal } from '../../placement/planner/policy.ts'
import type { Snapshot, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { GAIN_UNITS, reasonText } from '../../placement/planner/steps.ts'
import { causesOf, idOf, movesIn } from '../../placement/policy/advice.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { NO_SIZE } from '../../placement/planner/pieces.ts'
import type { Params } from '../../rpc/operations.ts'
import type { AddedHost, BalanceView } from '../../rpc/operations/balance.ts'
import { withParams } from '../../toolkit/forwarding.ts'
import { findHostOfSite, findPeer } from '../../toolkit/lookup.ts'
import { reachableHosts } from '../placement/reachable-hosts.ts'
import { atNamedLeader } from '../../toolkit/ask-site.ts'
import { hostsOfSite } from '../placement/load.ts'
import { MOVES_MAX, planInProgress, type Proposal, propose, startSteps, survey } from './survey.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout of a request to the site's leader. A new leader of 256 hosts must first read a day of their load. */
const timeoutMs = 55_000
/** The most steps, and the most unmet goals, that fit into one answer. */
const SHOWN_MAX = 1_024

type PlanOptions = Omit<Params<'balance.plan'>, 'site'>
type Planned = Proposal & { readonly snapshot: Snapshot; readonly notes: readonly string[] }

export const REBALANCE = {
  *'balance.plan'(context, call) {
    const { params } = call
    const [first = params.added[0]?.like] = params.without
    // If no site is named, the first host that the request names determines the site.
    const site = params.site ?? (first === undefined ? undefined : must(findPeer(context, first)).site)
    yield* atNamedLeader(context, withParams(call, { site }), { timeoutMs })
    return show(context, yield* planFor(context, params))
  },

  *'balance.start'(context, call) {
    yield* atNamedLeader(context, call, { timeoutMs, check: 'godwit job list' })
    const { params } = call
    const { site } = context.agreement
    const busy = planInProgress(context)
    if (busy !== undefined)
      refuse({ code: 'BUSY', vm: `site ${context.config.identity.siteName}`, by: `${busy.kind} ${busy.id}` })
    const planned = yield* planFor(context, { ...params, added: [], without: [], spreads: true })
    const { advice } = site.state
    const { accept = idOf(planned.steps) } = params
    const stands =
      advice?.causes === causesOf(planned.snapshot, planned) &&
      movesIn(advice.steps) <= (params.movesMax ?? Infinity)
    const steps = [planned.steps, ...(stands ? [advice.steps] : [])].find((each) => idOf(each) === accept)
    if (steps === undefined) {
      const found = idOf(planned.steps) || 'no steps'
      refuse({ code: 'STALE', what: 'what godwit plan shows', expected: accept, found })
    }
    const view = show(context, { ...planned, steps })
    if (steps.length === 0) return view
    const movesCold = params.cold || policyOf(site.state).coldMoves
    const { job } = yield* startSteps(context, steps, { movesCold })
    return { ...view, job }
  },
} satisfies Handlers

function* planFor(context: Context, options: PlanOptions): Routine<Planned> {
  const { coldMoves, planner, sleep } = policyOf(context.agreement.site.state)
  const lost = options.without.map((typed) => findHostOfSite(context, typed))
  const added = options.added.map((each, at) => imagined(context, each, at))
  const usual = { ...planner, movesMax: options.movesMax ?? planner.movesMax }
  const even = {
    ...usual,
    restMs: 0,
    goals: [...planner.goals.filter((goal) => goal !== 'power'), 'evenness' as const],
  }
  const takers = new Set([...hostsOfSite(context), ...added.map(({ id }) => id)])
  const real = yield* survey(context, added)
  const hosts = real.hosts.map((host): SnapshotHost =>
    lost.includes(host.id) ? { ...host, state: 'lost' } : host,
  )
  const snapshot = { ...real, hosts }
  const used = new Set(real.vms.map(({ host }) => host))
  const empty = hosts.filter(({ id, state }) => state === 'awake' && takers.has(id) && !used.has(id))
  const cold = options.cold || coldMoves
  const planned = (proposal: Proposal, ...notes: string[]): Planned => ({ ...proposal, snapshot, notes })
  const needed = yield* propose(context, snapshot, options.even ? even : usual, cold)
  if (options.even || needed.steps.length > 0 || lost.length > 0 || (sleep && added.length === 0))
    return planned(needed)

  const spread = yield* propose(context, snapshot, even, cold)
  const moves = movesIn(spread.steps)
  const filled = empty.filter(({ id }) => spread.steps.some(({ to }) => to === id)).map(({ name }) => name)
  if (moves === 0) return planned(empty.length > 0 ? spread : needed)
  if (added.length > 0) return planned(spread)
  if (filled.length > 0 && options.spreads)
    return planned(spread, `the VMs are spread, because none runs on ${listed(filled)}`)
  const command = filled.length > 0 ? 'godwit rebalance' : 'godwit rebalance --even'
  return planned(needed, `${command} would spread the VMs, with ${moves} ${moves === 1 ? 'move' : 'moves'}`)
}

function imagined(context: Context, added: AddedHost, at: number): Host {
  const like = added.like === undefined ? undefined : findHostOfSite(context, added.like)
  const model =
    reachableHosts(context)
      .sort((a, b) => b.capacity.memoryMiB - a.capacity.memoryMiB)
      .find(({ id }) => id === (like ?? id)) ?? refuse({ code: 'USAGE', why: 'the site has no host yet' })
  const { capacity, published, ...others } = model
  const {
    cpus = capacity.cpus,
    diskBytes = capacity.diskBytes,
    memoryMiB = capacity.memoryMiB,
    name = `new-${at + 1}`,
  } = added
  const labels = { ...(like !== undefined && capacity.labels), ...added.labels }
  return {
    ...others,
    ...(published?.abilities && { published }),
    id: `new-${at}`,
    name,
    capacity: { ...capacity, cpus, diskBytes, memoryMiB, labels },
    committed: { ...NO_SIZE },
    vms: [],
    available: true,
    why: '',
  }
}

function show(
  context: Context,
  { cold, notes, snapshot: { hosts, vms }, steps, unmet }: Planned,
): BalanceView {
  const { agreement, balance, config } = context
  const names = new Map(hosts.map(({ id, name }) => [id, name]))
  const unmeasured = hosts.filter(
    ({ capacity, isUnmeasured, state }) => isUnmeasured && state === 'awake' && capacity.cpus > 0,
  )
  const { mode, planner } = policyOf(agreement.site.state)
  const troubled = new Set(unmet.map(({ host }) => host))
  const resting = vms.filter(
    ({ host, restedMs = Infinity }) => restedMs < planner.restMs && troubled.has(host),
  )
  const untested = hosts.filter(
    ({ id, state }) => state === 'awake' && agreement.site.state.sleep?.[id]?.isTested !== true,
  )
  const busy = planInProgress(context)
  return {
    site: config.identity.siteName,
    id: idOf(steps),
    mode,
    steps: steps
      .slice(0, SHOWN_MAX)
      .map(({ costBytes, from = '', gain, goal, kind, name, to = '', why }) => ({
        kind,
        name,
        from: names.get(from) ?? '',
        to: names.get(to) ?? '',
        goal,
        reason: why,
        gain,
        gainUnit: GAIN_UNITS[goal as Goal],
        costBytes,
      })),
    unmet: unmet.slice(0, SHOWN_MAX).map(({ goal, reason }) => ({ goal, reason: reasonText(reason) })),
    notes: [
      ...notes,
      ...cold,
      balance.fault,
      busy && `${busy.kind} ${busy.id} is in progress`,
      unmeasured.length > 0 && `no recent load is known of ${listed(unmeasured.map(({ name }) => name))}`,
      planner.goals.includes('power') &&
        untested.length > 0 &&
        `awake until \`godwit peer sleep HOST --test\` succeeds: ${listed(untested.map(({ name }) => name))}`,
      resting.length > 0 && `resting after a move: ${listed(resting.map(({ name }) => name))}`,
      movesIn(steps) >= MOVES_MAX - 1 &&
        `one job has up to ${MOVES_MAX} moves; the next one goes on from there`,
    ].filter((note): note is string => Boolean(note)),
  }
}
