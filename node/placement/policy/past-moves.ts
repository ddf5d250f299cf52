/**
 * Derives the VMs' cooldowns, their failed moves and the remaining budget of moves from the earlier moves in the Raft
 * logs. The functions are pure. A move's time is the time in its id, by its source's clock.
 */
import { backoffMs } from '../../base/tasks.ts'
import { msOfUlid } from '../../base/ulid.ts'
import type { MeshState } from '../../state/mesh.ts'
import { isOver, type Plan } from '../../state/plans.ts'
import type { SiteState } from '../../state/site.ts'
import type { SnapshotVm } from '../planner/snapshot.ts'
import { movesIn } from './advice.ts'
import { policyOf } from './site-policy.ts'

/** The time for which a move counts against the site's daily budget of moves, and a failure against its destination. */
const DAY_MS = 86_400_000
const PAUSE_MS_MAX = DAY_MS / 4

/** Returns the plans that are running or have ended in the last 24 hours, the oldest first. */
const plansOfDay = ({ plans = {} }: SiteState, nowMs: number): Plan[] =>
  Object.values(plans)
    .filter(({ endedMs = nowMs }) => Math.abs(nowMs - endedMs) < DAY_MS)
    .sort((a, b) => (a.id < b.id ? -1 : 1))

export function withPast(site: SiteState, mesh: MeshState, nowMs: number): (vm: SnapshotVm) => SnapshotVm {
  const steps = Map.groupBy(
    plansOfDay(site, nowMs).flatMap((plan) => plan.steps.map((step) => ({ plan, step }))),
    ({ step }) => step.subject,
  )
  return (vm) => {
    const { ended, failedMoves = [] } = site.vms[vm.id] ?? {}
    const own = steps.get(vm.id) ?? []
    const arrival = mesh.moves[vm.id]
    const movedMs = Math.max(
      ended?.how === 'taken' ? msOfUlid(ended.m) : -Infinity,
      arrival?.state === 'taken' ? msOfUlid(arrival.m) : -Infinity,
      ...own.flatMap(({ plan, step }) => (step.state === 'done' ? (plan.endedMs ?? nowMs) : [])),
    )
    // A step that was refused is missing from the VM's `failedMoves`, so it is counted from the plan.
    const refused = own.filter(
      ({ step }) => step.state === 'failed' && !failedMoves.some(({ m }) => m === step.job),
    )
    const failures = new Map<string, number>()
    for (const host of [
      ...failedMoves.flatMap((each) => (Math.abs(nowMs - msOfUlid(each.m)) < DAY_MS ? each.host : [])),
      ...refused.flatMap(({ step }) => step.planned?.to ?? []),
    ])
      failures.set(host, (failures.get(host) ?? 0) + 1)
    const isQueued = own.some(({ plan, step }) => plan.drains === undefined && !isOver(step))
    return {
      ...(isQueued && { stays: 'is about to move' }),
      ...vm,
      // A time far in the future comes from a wrong clock, and is ignored.
      ...(movedMs > 0 && movedMs - nowMs < DAY_MS && { restedMs: Math.max(0, nowMs - movedMs) }),
      ...(failures.size > 0 && { failures }),
    }
  }
}

export function movesLeft(site: SiteState, nowMs: number): number {
  const tried = plansOfDay(site, nowMs)
    .flatMap(({ policy, steps }) => (policy === undefined ? [] : steps))
    .filter(({ hasJob, state }) => state !== 'cancelled' || hasJob === true)
  return Math.max(0, policyOf(site).movesPerDay - movesIn(tried))
}

/**
 * Returns the failed or cancelled job because of which the placement policy's automatic steps are paused. The pause
 * doubles with each such job in a row, and ends when the policy changes.
 */
export function pausedBy(site: SiteState, nowMs: number): string | undefined {
  const { version = 0 } = site.policies?.at(-1) ?? {}
  const plans = plansOfDay(site, nowMs).filter(({ policy }) => policy === version)
  const good = plans.findLastIndex(
    ({ isCancelled, steps }) => !isCancelled && steps.every(({ state }) => state !== 'failed'),
  )
  const bad = plans.slice(good + 1)
  const { endedMs = nowMs, id, isCancelled } = bad.at(-1) ?? {}
  const { lastsMs, restMs } = policyOf(site).planner
  return nowMs - endedMs < backoffMs(isCancelled ? restMs : lastsMs, PAUSE_MS_MAX, bad.length - 1)
    ? id
    : undefined
}
