/**
 * Validates the causes (protocols/causes.ts) in the answers of another peer, so that no other code meets a cause that
 * this release does not know.
 *
 * The answers to operations are not validated, so any field may be missing or have another type. A value that needs no
 * change is not copied, and a received value is never modified.
 */
import { cheapestFirst, readCause } from '../../../protocols/causes.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { RequestName } from '../../rpc/operations.ts'

type Fields = Readonly<Record<string, unknown>>
/** Returns the fields to replace in a received record. */
type Rule = (sent: Fields) => Fields | undefined

const CAUSE: Rule = ({ cause }) => (cause === undefined ? undefined : { cause: readCause(cause) })
const CAUSES: Rule = ({ causes }) =>
  causes === undefined
    ? undefined
    : { causes: cheapestFirst(Array.isArray(causes) ? causes.map(readCause) : []) }
const COPY = within('copy', CAUSE)
const VM = [CAUSE, COPY, within('backupFault', CAUSE), within('unprotected', CAUSE)]

/** The places in each answer whose cause a program reads. */
const ANSWERS = new Map<RequestName, Rule>([
  ['vm.list', COPY],
  ['vm.show', within('vm', ...VM)],
  ['vm.page', within('vms', ...VM)],
  ['vm.explain', CAUSE],
  ['fleet.status', within('sites', CAUSE)],
  ['backup.tend', CAUSE],
  ['failover.start-check', CAUSE],
  ['pair.prepare', CAUSE],
  ['site.recover.plan', within('vms', CAUSES)],
  ['job.show', CAUSE],
])

/** The failures whose causes a program reads. In other failures, `cause` may be a text. */
const FAILURES = new Map<Failure['code'], Rule>([
  ['NO_HOST', CAUSES],
  ['USAGE', CAUSE],
  ['BUSY', CAUSE],
  ['MOVE_REFUSED', CAUSE],
  ['TIMEOUT', CAUSE],
])

export function answerWithCauses<T>(method: string, answer: T): T {
  const rule = ANSWERS.get(method as RequestName)
  return rule === undefined ? answer : applied([rule], answer)
}

export function failureWithCauses(failure: Failure): Failure {
  const rule = FAILURES.get(failure.code)
  return rule === undefined ? failure : applied([rule], failure)
}

export const outcomeWithCauses = (method: string, outcome: Outcome<unknown>): Outcome<unknown> =>
  outcome.ok ? ok(answerWithCauses(method, outcome.value)) : failed(failureWithCauses(outcome.failure))

/** Applies rules to a record, or to each record of a list. */
function applied<T>(rules: readonly Rule[], value: T): T {
  const one = (sent: unknown): unknown => {
    if (typeof sent !== 'object' || sent === null) return sent
    const changes = rules.flatMap((rule) => rule(sent as Fields) ?? [])
    return changes.length === 0 ? sent : Object.assign({ ...sent }, ...changes)
  }
  if (!Array.isArray(value)) return one(value) as T
  const items = value.map(one)
  return items.every((item, at) => item === value[at]) ? value : (items as T)
}

function within(key: string, ...rules: Rule[]): Rule {
  return (sent) => {
    const value = applied(rules, sent[key])
    return value === sent[key] ? undefined : { [key]: value }
  }
}
