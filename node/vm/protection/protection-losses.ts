/** Says what a change of a VM's or a site's protection takes away. A command asks before it makes such a change. */
import { UNIT_MS } from '../../base/duration.ts'
import {
  captureMsOf,
  DEFAULT_BACKUP_KEEP,
  DEFAULT_KEEP,
  historyMsOf,
  isSynchronous,
  parseKeep,
  parseSpan,
  type Span,
} from './protection.ts'
import { NONE_NEAR, partsOf } from './rule-kinds.ts'
import type { Protection } from '../spec/spec-protection.ts'

/**
 * Compares two rules in force. Each loss completes the sentence "The change …". A longer interval is no loss, because
 * the points that exist stay. Neither is another preferred standby, because the copy goes on.
 */
export function lossesOfRule(before: Protection, after: Protection, isNear = NONE_NEAR): string[] {
  const losses: string[] = []
  if (before.every !== undefined && after.every === undefined) losses.push('ends the regular recovery points')
  else if (before.every !== undefined && (historyMsOf(after) ?? 0) > (parseSpan(before.every)?.ms ?? 0))
    losses.push(`keeps only one recovery point in ${after.every}`)
  const kept = keepOf(before)
  const keeps = keepOf(after)
  if (kept !== undefined && keeps !== undefined && !keepsAll(keeps, kept))
    losses.push(`keeps recovery points for ${keeps} instead of ${kept}`)
  const targets = partsOf(before, isNear).replicas.targets.filter(
    (target) => !after.replicas?.includes(target),
  )
  if (targets.length > 0) losses.push(`ends the replicas at ${targets.join(', ')}`)
  if (isSynchronous(before) && !isSynchronous(after)) losses.push('ends the synchronous copy')
  for (const { keep = DEFAULT_BACKUP_KEEP, to } of before.backups ?? []) {
    const next = after.backups?.find((each) => each.to === to)
    const nextKeep = next?.keep ?? DEFAULT_BACKUP_KEEP
    if (next === undefined) losses.push(`ends the backups to ${to}`)
    else if (!keepsAll(nextKeep, keep))
      losses.push(`keeps the backups in ${to} for ${nextKeep} instead of ${keep}`)
  }
  return losses
}

export const lossesOfFailover = (before = 'manual', after = 'manual'): string[] =>
  before === 'manual' || before === after ? [] : [`ends the ${before} failover`]

/** Returns the retention that a rule applies to scheduled points. Without one, each point has the lifetime that it got. */
export const keepOf = (rule: Protection): string | undefined =>
  rule.keep ?? (captureMsOf(rule) === undefined ? undefined : DEFAULT_KEEP)

/** Whether the retention rule `keep` keeps every point at least as long as `other` does. */
export function keepsAll(keep: string, other: string): boolean {
  const [all, ...thinned] = parseKeep(keep) ?? []
  const isKept = ({ ms, unit }: Span, at: number): boolean =>
    (all?.ms ?? 0) >= ms || (at > 0 && thinned.some((span) => span.ms >= ms && beginsWith(unit, span.unit)))
  return parseKeep(other)?.every(isKept) ?? false
}

/** Whether the first point of each `long` period is also the first of a `short` one. A month may begin within a week. */
const beginsWith = (long: Span['unit'], short: Span['unit']): boolean =>
  short === long || (short !== 'w' && UNIT_MS[short] < UNIT_MS[long])
