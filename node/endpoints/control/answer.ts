/**
 * Answers one request, for the control socket and the status endpoint: checks its parameters by OPERATIONS, and always resolves.
 * If an operation throws, that is a bug, which ends this request only.
 */
import type { z } from 'zod'
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import type { Log } from '../../base/log.ts'
import { isMethod, type Method, OPERATIONS } from '../../rpc/operations.ts'
import type { Peer } from './peer.ts'
import { lowerFirst } from '../../base/text.ts'
import { PLAIN_ISSUES } from '../../base/config/plain-issues.ts'

export function answer(peer: Peer, log: Log, method: string, params: unknown): Promise<Outcome<unknown>> {
  if (!isMethod(method)) return Promise.resolve(failed({ code: 'UNSUPPORTED', what: method.slice(0, 64) }))
  const checked = checkParams(method, params)
  if (!checked.ok) return Promise.resolve(checked)
  return new Promise((resolve) => {
    try {
      // Coded reasons in a failure are spelled out as text, which clients of every version can read.
      peer.ask(method, checked.value, (outcome) =>
        resolve(outcome.ok ? outcome : failed(spelled(outcome.failure) as Failure)),
      )
    } catch (error) {
      log.error(
        { method, error: String(error instanceof Error ? error.stack : error) },
        'a bug: an operation threw',
      )
      resolve(failed(failureOf(error)))
    }
  })
}

/** Validates the parameters of a request, and fills in the defaults of missing parameters. */
export function checkParams(method: Method, params: unknown): Outcome<unknown> {
  const checked = OPERATIONS[method].params.safeParse(params ?? {}, PLAIN_ISSUES)
  return checked.success ? ok(checked.data) : failed(misuse(method, checked.error.issues[0]))
}

/** Returns the USAGE failure that describes the first invalid parameter. */
function misuse(method: string, issue: z.core.$ZodIssue | undefined): Failure {
  const at = issue?.path.map(String).join('.') ?? ''
  const text = lowerFirst(issue?.message ?? 'is invalid')
  return { code: 'USAGE', why: `${method}: ${at === '' ? '' : `${at}: `}${text}`.slice(0, 300) }
}
