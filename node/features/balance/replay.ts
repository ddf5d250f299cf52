/**
 * Implements `policy test`, which replays the site's recorded load under the current policy and a new policy. The
 * replay starts from the VMs' present hosts, and assumes that every step is accepted.
 */
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { lengthOf, type SiteLoad, timeAt } from '../../observation/history/site-load.ts'
import { reachMs, TIERS } from '../../rpc/history-tiers.ts'
import { replaying } from '../../placement/planner/replay.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import type { Search } from '../../placement/planner/work.ts'
import { advisedSteps, stepText } from '../../placement/policy/advice.ts'
import { isOpen, policyOf, resolved, type SitePolicy } from '../../placement/policy/site-policy.ts'
import { HOUR_MS } from '../../rpc/history-params.ts'
import type { ReplayView } from '../../rpc/operations/balance.ts'
import { runSearch } from '../placement/search.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import { atNamedLeader } from '../../toolkit/ask-site.ts'
import { type Costs, readCosts } from '../moves/costs.ts'
import { informed, mapVms } from '../placement/informed.ts'
import { readLoad } from '../placement/load.ts'
import { withCosts } from './survey.ts'
import type { Context, Handlers } from './context.ts'

/** The leader spends at most this long on one `policy test`. */
const REPLAY_MS = 4 * 60_000
/** The most points in time that are replayed, each of which costs one plan. They cover a week in steps of five minutes. */
const POINTS_MAX = 2_016
/** The limit on the number of VMs multiplied by the number of points in time. A larger site is replayed in longer steps. */
const VALUES_MAX = 200_000
const STEPS_SHOWN = 100

export const POLICY_TEST = {
  *'policy.test'(context, call) {
    const { balance, config } = context
    yield* atNamedLeader(context, call, { timeoutMs: REPLAY_MS + 30_000 })
    if (balance.isReplaying)
      refuse({ code: 'PEER_BUSY', peer: config.identity.peerName, what: 'another test of a policy' })
    balance.isReplaying = true
    try {
      return yield* replayBoth(context, resolved(call.params.policy), call.params.hours * HOUR_MS)
    } finally {
      balance.isReplaying = false
    }
  },
} satisfies Handlers

function* replayBoth(context: Context, tested: SitePolicy, spanMs: number): Routine<ReplayView[]> {
  const { agreement, config, ports } = context
  const { peerName, siteName } = config.identity
  const current = policyOf(agreement.site.state)
  const untilMs = ports.clock.nowMs() + REPLAY_MS
  const load = yield* readHistory(context, Math.min(current.stepMs, tested.stepMs), spanMs)
  if (load === undefined || lengthOf(load) === 0)
    refuse({
      code: 'ILLEGAL_STATE',
      vm: `site ${siteName}`,
      state: 'without recorded load',
      wanted: 'replayed',
    })
  const costs = yield* readCosts(context)
  const bare = yield* runSearch(snapshotting(context))
  const scene = { costs, load, snapshot: yield* informed(context, bare, load) }
  function* replayInTime(policy: SitePolicy): Search<Figures> {
    const search = replay(context, scene, policy)
    do {
      const slice = search.next()
      if (slice.done) return slice.value
      if (!context.isReady()) refuse({ code: 'STOPPING', peer: peerName })
      yield
    } while (ports.clock.nowMs() <= untilMs)
    refuse({ code: 'TIMEOUT', what: 'the replay', afterMs: REPLAY_MS, next: 'the same with --since 6h' })
  }
  return [
    { policy: 'current', ...(yield* runSearch(replayInTime(current))) },
    { policy: 'new', ...(yield* runSearch(replayInTime(tested))) },
  ]
}

/**
 * Reads the site's load history for a replay. If the history is shorter than requested, it is read again in the finer
 * steps that its length allows.
 */
function* readHistory(context: Context, finestMs: number, spanMs: number): Routine<SiteLoad | undefined> {
  const points = Math.min(POINTS_MAX, VALUES_MAX / Object.keys(context.agreement.site.state.vms).length)
  const stepFor = (ms: number, leastMs: number): number => {
    const stepMs = Math.max(leastMs, ms / points)
    const unitMs = TIERS[ms > reachMs(TIERS[0]) || stepMs > TIERS[1].stepMs ? 1 : 0].stepMs
    return Math.ceil(stepMs / unitMs) * unitMs
  }
  const load = yield* readLoad(context, stepFor(spanMs, finestMs), spanMs, undefined)
  if (load === undefined) return undefined
  const knownMs = Math.min(spanMs, (lengthOf(load) + 1) * load.stepMs)
  const stepMs = stepFor(knownMs, lengthOf(load) < 2 ? TIERS[0].stepMs : finestMs)
  return stepMs < load.stepMs ? yield* readLoad(context, stepMs, knownMs, undefined) : load
}

type Figures = Omit<ReplayView, 'policy'>
type Scene = { readonly costs: Costs; readonly load: SiteLoad; readonly snapshot: Snapshot }

function* replay(
  { agreement, config }: Context,
  { costs, load, snapshot }: Scene,
  policy: SitePolicy,
): Search<Figures> {
  const length = lengthOf(load)
  const msAfter = (index: number): number => timeAt(load, load.points - length + index + 1)
  // The current cooldowns of hosts and VMs are dropped, because they did not apply when the history began.
  const hosts = snapshot.hosts.map(({ awakeMs: _awakeMs, ...host }) => ({
    ...host,
    isUnmeasured: !load.hosts.has(host.id) && host.state !== 'asleep',
  }))
  const site = yield* mapVms({ ...snapshot, hosts }, ({ restedMs: _restedMs, ...vm }) =>
    withCosts(costs, policy.coldMoves)(vm),
  )
  const { steps, ...figures } = yield* replaying(site, policy.planner, {
    movesPerDay: policy.movesPerDay,
    isOpen: (index) => isOpen(policy, () => config.limits.wallTime(msAfter(index))),
  })
  return {
    hours: (length * load.stepMs) / HOUR_MS,
    ...figures,
    sleeps: steps.filter(({ kind }) => kind === 'sleep').length,
    wakes: steps.filter(({ kind }) => kind === 'wake').length,
    steps: advisedSteps(site, { steps: steps.slice(0, STEPS_SHOWN), unmet: [] }).map((step, at) => ({
      at: new Date(msAfter(steps[at]?.index ?? 0)).toISOString(),
      text: stepText(agreement.site.state, step),
    })),
  }
}
