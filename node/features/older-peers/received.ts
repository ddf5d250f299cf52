/**
 * Gives the answers and reports of another peer their causes (protocols/causes.ts) on receipt, so that no other code
 * has to know which release has sent them. A cause that the peer has sent is validated, and a missing cause is derived
 * from its sentence.
 *
 * The answers to operations are not validated, so any field may be missing or have another type. A value that needs no
 * change is not copied, and a received value is never modified.
 */
import { cheapestFirst, readCause } from '../../../protocols/causes.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { RequestName } from '../../rpc/operations.ts'
import { causeOfError, causeOfSentence, causesOfHosts, ERRORS } from './sentences.ts'

type Fields = Readonly<Record<string, unknown>>
/** Returns the fields to replace in a received record. */
type Rule = (sent: Fields) => Fields | undefined

const WHY = reasonIn('why')
const COPY = within('copy', WHY)
const VM = [WHY, COPY, within('backupFault', WHY), within('unprotected', WHY)]
const POOL = within('poolFault', WHY)
const REPORT = [within('vms', ...VM), POOL, within('hosts', POOL)]

/** The places in each answer whose cause a program reads. */
const ANSWERS = new Map<RequestName, Rule>([
  ['vm.list', COPY],
  ['vm.show', within('vm', ...VM)],
  ['vm.page', within('vms', ...VM)],
  ['vm.explain', reasonIn('refusal')],
  ['fleet.status', within('sites', WHY)],
  ['backup.tend', reasonIn('backup')],
  ['failover.start-check', reasonIn('lacks')],
  ['pair.prepare', (sent) => reasonIn(sent['lacks'] ? 'lacks' : 'fault')(sent)],
  ['site.recover.plan', within('vms', ({ causes, why }) => hostCauses(causes, why))],
  ['job.show', ({ cause, code, error }) => errorCause(cause, code, error)],
])

export function answerWithCauses<T>(method: string, answer: T): T {
  const rule = ANSWERS.get(method as RequestName)
  return rule === undefined ? answer : applied([rule], answer)
}

export function failureWithCauses(method: string, failure: Failure): Failure {
  if (failure.code === 'NO_HOST' && method === 'vm.failover.plan')
    return { ...failure, ...hostCauses(failure.causes, describeFailure(failure)) }
  if (!ERRORS.some(([code]) => code === failure.code)) return failure
  return applied([({ cause, code }) => errorCause(cause, code, describeFailure(failure))], failure)
}

export const outcomeWithCauses = (method: string, outcome: Outcome<unknown>): Outcome<unknown> =>
  outcome.ok
    ? ok(answerWithCauses(method, outcome.value))
    : failed(failureWithCauses(method, outcome.failure))

/** A site's digest is stored as it was sent and is read often, so its translation is cached. */
const translated = new WeakMap<object, object>()

/** Adds the causes to a host's sample or to a site's digest. */
export function reportWithCauses<T extends object>(report: T): T {
  if (!translated.has(report)) translated.set(report, applied(REPORT, report))
  return translated.get(report) as T
}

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

/** Returns the rule for a record whose sentence is in the field `key`. */
function reasonIn(key: string): Rule {
  return (sent) => {
    const cause = sent['cause'] === undefined ? causeOfSentence(sent[key]) : readCause(sent['cause'])
    return cause && { cause }
  }
}

function errorCause(sent: unknown, code: unknown, message: unknown): Fields | undefined {
  const cause = sent === undefined ? causeOfError(code, message) : readCause(sent)
  return cause && { cause }
}

function hostCauses(sent: unknown, why: unknown): Fields | undefined {
  const causes = Array.isArray(sent) ? sent.map(readCause) : causesOfHosts(why)
  return sent === undefined && causes.length === 0 ? undefined : { causes: cheapestFirst(causes) }
}
