/**
 * Converts a placement plan into the forms that a site's log stores: first the leader's advice, then the steps of a
 * job. The functions are pure.
 */
import { hash } from 'node:crypto'
import { REASON_LENGTH_MAX } from '../../../protocols/limits.ts'
import type { Step } from '../../state/plans.ts'
import type { Advice, AdvisedStep } from '../../state/policies.ts'
import type { SiteState } from '../../state/site.ts'
import type { Snapshot } from '../planner/snapshot.ts'
import { type Plan, reasonText } from '../planner/steps.ts'
import { policyOf } from './site-policy.ts'

export const clip = (text: string): string => text.slice(0, REASON_LENGTH_MAX).toWellFormed()

export function advisedSteps({ hosts, vms }: Snapshot, { steps }: Plan): AdvisedStep[] {
  const names = new Map([...hosts, ...vms].map(({ id, name }) => [id, name]))
  return steps.map((step) => {
    const { costBytes, gain, goal, kind, reason } = step
    const subject = step.kind === 'move' ? step.vm : step.host
    return {
      kind,
      subject,
      name: names.get(subject) ?? subject,
      ...(step.kind === 'move' && { ...(step.from && { from: step.from }), to: step.to }),
      goal,
      why: clip(reasonText(reason)),
      gain,
      costBytes: Math.round(costBytes),
    }
  })
}

const digestOf = (value: unknown): string => hash('sha256', JSON.stringify(value)).slice(0, 10)

/**
 * Returns the id by which an operator accepts exactly these steps of the placement planner's advice, in this order. It
 * is empty if there are no steps.
 */
export const idOf = (steps: readonly AdvisedStep[] = []): string =>
  steps.length === 0 ? '' : digestOf(steps.map(({ from, kind, subject, to }) => [kind, subject, from, to]))

/** The steps of a plan in their stored form, and the key of the problem (`problemOf`) that each step fixes. */
export type Fixes = { readonly steps: AdvisedStep[]; readonly problems: readonly string[] }

/**
 * Returns a fingerprint of the problems that a plan fixes. It is equal for two plans in an unchanged site, even if
 * noise in the load makes them choose different VMs.
 */
export function causesOf({ hosts, vms }: Snapshot, { problems, steps }: Fixes): string {
  if (steps.length === 0) return 'none'
  const ofLoad = new Set(problems.filter((_, at) => steps[at]?.goal === 'load'))
  const ofPower = steps.filter(({ kind }) => kind !== 'move').map(({ kind }) => kind)
  return digestOf([
    [...ofLoad].sort(),
    ofPower,
    idOf(steps.filter(({ goal }) => goal !== 'load' && goal !== 'power')),
    hosts.map(({ id, labels, state }) => [id, labels, state]),
    vms.map(({ host, id, refusals, size, stays, ties }) => [
      id,
      host,
      size.cpus,
      size.memoryMiB,
      stays,
      refusals?.size,
      ties?.length,
    ]),
  ])
}

export const movesIn = (steps: readonly { readonly kind: string }[]): number =>
  steps.filter(({ kind }) => kind === 'move').length

type Move = Pick<AdvisedStep, 'from' | 'to' | 'why'>
/** Whether two moves work only together, like the moves of VMs that must share a host. */
export const areOne = (a: Move, b: Move): boolean =>
  a.to !== undefined && a.from === b.from && a.to === b.to && a.why === b.why

function dependsOn(step: AdvisedStep, earlier: AdvisedStep): boolean {
  if (step.kind === 'sleep') return earlier.from === step.subject
  if (step.kind !== 'move') return false
  return (
    [earlier.subject, earlier.from].includes(step.to) ||
    earlier.subject === step.subject ||
    areOne(step, earlier)
  )
}

export const jobSteps = (steps: readonly AdvisedStep[]): Step[] =>
  steps.map((step, at) => {
    const { from, kind, name, subject, to, why } = step
    const awaits = steps.slice(0, at).flatMap((each, earlier) => (dependsOn(step, each) ? [earlier] : []))
    const planned = { why, awaits, ...(from && to && { from, to }) }
    return { kind, subject, name, typed: name, needs: [], waits: true, planned, state: 'pending', job: '' }
  })

/** Describes a step, such as `move web from quay to dock, because …`. */
export function stepText(
  { hosts }: Pick<SiteState, 'hosts'>,
  { from = '', kind, name, to = '', why }: Move & Pick<AdvisedStep, 'kind' | 'name'>,
): string {
  const way = `from ${hosts[from]?.name ?? from} to ${hosts[to]?.name ?? to}`
  const what =
    kind === 'move' ? `move ${name} ${way}` : kind === 'sleep' ? `put ${name} to sleep` : `${kind} ${name}`
  return `${what}, because ${why}`
}

/**
 * A summary of a site's advice, which any site can show among its problems. `accept` is the id of the steps, if they
 * wait for an operator.
 */
export type Recommendation = { steps: number; first: string; accept: string; held: string }

export function recommendationOf(
  site: SiteState,
  advice: Advice | undefined = site.advice,
): Recommendation | undefined {
  const { held = '', steps = [] } = advice ?? {}
  const [first] = steps
  const accept = policyOf(site).mode === 'confirm' ? idOf(steps) : ''
  return first && { steps: steps.length, first: stepText(site, first), accept, held }
}
