/** `policy test`: replays the site's recorded load under two policies, from where the VMs are now, as if every step were accepted. */
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { lengthOf, type SiteLoad, timeAt } from '../../observation/history/site-load.ts'
import { reachMs, TIERS } from '../../rpc/history-tiers.ts'
import { replaying } from '../../placement/planner/replay.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { advisedSteps, stepText } from '../../placement/policy/advice.ts'
import { isOpen, policyOf, resolved, type SitePolicy } from '../../placement/policy/site-policy.ts'
import { inSlices } from '../../placement/slices.ts'
import { HOUR_MS } from '../../rpc/history-params.ts'
import type { ReplayView } from '../../rpc/operations/balance.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import { atNamedLeader } from '../../toolkit/old/ask-site.ts'
import { type Costs, readCosts } from '../moves/costs.ts'
import { informedCb, mapVms } from '../placement/informed.ts'
import { readLoadCb } from '../placement/load.ts'
import { withCosts } from './survey.ts'

/** Of the leader's time for one test. */
const REPLAY_MS = 4 * 60_000
/** Each is a plan: a week in steps of five minutes. */
const POINTS_MAX = 2_016
/** VMs times values. A larger site is replayed in longer steps. */
const VALUES_MAX = 200_000
const STEPS_SHOWN = 100

export const POLICY_TEST = {
  'policy.test': (context, call) =>
    atNamedLeader(context, call, { timeoutMs: REPLAY_MS + 30_000 }, () => {
      const { agreement, balance, config, ports } = context
      const { peerName, siteName } = config.identity
      if (balance.isReplaying)
        return call.done(failed({ code: 'PEER_BUSY', peer: peerName, what: 'another test of a policy' }))
      const policies = { current: policyOf(agreement.site.state), new: resolved(call.params.policy) }
      const done: Done<ReplayView[]> = (outcome) => {
        balance.isReplaying = false
        call.done(outcome)
      }
      const untilMs = ports.clock.nowMs() + REPLAY_MS
      function* both(scene: Scene): Generator<void, Parameters<typeof done>[0]> {
        const views: ReplayView[] = []
        for (const name of ['current', 'new'] as const)
          for (const _ of replay(context, scene, policies[name], (view) =>
            views.push({ policy: name, ...view }),
          )) {
            if (!context.isReady()) return failed({ code: 'STOPPING', peer: peerName })
            if (ports.clock.nowMs() > untilMs)
              return failed({
                code: 'TIMEOUT',
                what: 'the replay',
                afterMs: REPLAY_MS,
                next: 'the same with --since 6h',
              })
            yield
          }
        return ok(views)
      }
      balance.isReplaying = true
      readHistory(
        context,
        Math.min(policies.current.stepMs, policies.new.stepMs),
        call.params.hours * HOUR_MS,
        (load) => {
          if (load === undefined || lengthOf(load) === 0)
            return done(
              failed({
                code: 'ILLEGAL_STATE',
                vm: `site ${siteName}`,
                state: 'without recorded load',
                wanted: 'replayed',
              }),
            )
          readCosts(context, (costs) =>
            inSlices(ports.clock, snapshotting(context), (bare) =>
              informedCb(
                context,
                bare,
                (snapshot) => inSlices(ports.clock, both({ costs, load, snapshot }), done),
                load,
              ),
            ),
          )
        },
      )
    }),
} satisfies HandlersCb

/** A young site is read again, in the finer steps that its short history allows. */
function readHistory(
  context: Context,
  finestMs: number,
  spanMs: number,
  done: (load: SiteLoad | undefined) => void,
): void {
  const points = Math.min(POINTS_MAX, VALUES_MAX / Object.keys(context.agreement.site.state.vms).length)
  const stepFor = (ms: number, leastMs: number): number => {
    const stepMs = Math.max(leastMs, ms / points)
    const unitMs = TIERS[ms > reachMs(TIERS[0]) || stepMs > TIERS[1].stepMs ? 1 : 0].stepMs
    return Math.ceil(stepMs / unitMs) * unitMs
  }
  readLoadCb(context, stepFor(spanMs, finestMs), spanMs, undefined, (load) => {
    if (load === undefined) return done(load)
    const knownMs = Math.min(spanMs, (lengthOf(load) + 1) * load.stepMs)
    const stepMs = stepFor(knownMs, lengthOf(load) < 2 ? TIERS[0].stepMs : finestMs)
    if (stepMs < load.stepMs) readLoadCb(context, stepMs, knownMs, undefined, done)
    else done(load)
  })
}

type Scene = { readonly costs: Costs; readonly load: SiteLoad; readonly snapshot: Snapshot }

function* replay(
  { agreement, config }: Context,
  { costs, load, snapshot }: Scene,
  policy: SitePolicy,
  done: (view: Omit<ReplayView, 'policy'>) => void,
): Generator<void, void> {
  const length = lengthOf(load)
  const msAfter = (index: number): number => timeAt(load, load.points - length + index + 1)
  // What holds a host or a VM back at this moment did not when the history began.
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
  done({
    hours: (length * load.stepMs) / HOUR_MS,
    ...figures,
    sleeps: steps.filter(({ kind }) => kind === 'sleep').length,
    wakes: steps.filter(({ kind }) => kind === 'wake').length,
    steps: advisedSteps(site, { steps: steps.slice(0, STEPS_SHOWN), unmet: [] }).map((step, at) => ({
      at: new Date(msAfter(steps[at]?.index ?? 0)).toISOString(),
      text: stepText(agreement.site.state, step),
    })),
  })
}
