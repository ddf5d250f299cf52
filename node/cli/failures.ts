/** Prints the failure of a command to stderr: for people with the next step, for programs as one line of JSON. */
import { RULES } from '../../protocols/error-rules.ts'
import { exitOf, type Failure, failureOf, GodwitError } from '../../protocols/errors.ts'
import { type ErrorEnvelope, errorEnvelope, SCHEMA } from '../endpoints/control/envelope.ts'
import type { JobView } from '../rpc/views.ts'
import { clean, jsonText } from '../base/text.ts'
import { type Cause, readCause } from '../../protocols/causes.ts'

/** The exit status for an incomplete answer, or for work that is only partly done. */
export const PARTIAL = 7
/** Exit status after Ctrl-C. */
export const INTERRUPTED = 130
/** A shell adds this to the number of the signal that has ended a program. */
export const SIGNALLED = 128

/** An error that is already an error envelope, such as the failure of a job on another peer. */
export class Refused extends Error {
  override readonly name = 'Refused'
  readonly envelope: ErrorEnvelope

  constructor(envelope: ErrorEnvelope) {
    super(envelope.message)
    this.envelope = envelope
  }
}

export const usage = (why: string, next?: string): never => {
  throw new GodwitError({ code: 'USAGE', why, ...(next !== undefined && { next }) })
}

export function envelopeOf(error: unknown, peer: string): ErrorEnvelope {
  return error instanceof Refused ? error.envelope : errorEnvelope(failureOf(error), peer)
}

/** Returns the cause that a peer has given with an error. An error without a cause has the cause `unknown`. */
export const causeOfError = (error: unknown): Cause => readCause(envelopeOf(error, '').details['cause'])

/** Builds an error for a failed job, which records only the code and the text of its failure. */
export function failureOfJob(job: JobView): Refused {
  const code = job.code || (job.state === 'cancelled' ? 'MOVE_CANCELLED' : 'INTERNAL')
  const exit = Object.hasOwn(RULES, code) ? exitOf({ code } as Failure) : 1
  const message = job.error || `job ${job.id} was ${job.state}`
  const next = job.next || `godwit job show ${job.id}`
  const { peer } = job
  return new Refused({ schema: SCHEMA, kind: 'error', code, exit, message, peer, next, details: { job } })
}

export function printError(envelope: ErrorEnvelope, json: boolean): string {
  if (json) return `${jsonText(envelope)}\n`
  const { message, next, peer } = envelope
  const { site } = (envelope.details['job'] ?? {}) as Partial<JobView>
  const where = peer === '' ? '' : `${site === undefined ? '' : `${site}/`}${peer}: `
  const hint = next === '' ? '' : `  try: ${next}\n`
  return clean(`godwit: ${where}${withoutSystemCall(message)}\n${hint}`)
}

/**
 * Removes the error code and system call from a file error. Node's message names the file a second time: `a.pub:
 * ENOENT: no such file or directory, open 'a.pub'`.
 */
export const withoutSystemCall = (message: string): string =>
  message.replace(/^(.+): E[A-Z]+: ([^,]+), \w+ '\1'$/, '$1: $2')

/** Resolves to the answer, or to undefined if the request fails with one of `codes`. */
export const unless = <T>(codes: readonly Failure['code'][], answer: Promise<T>): Promise<T | undefined> =>
  answer.catch((error: unknown) => {
    if (codes.includes(failureOf(error).code)) return undefined
    throw error
  })

/** Resolves to the answer, or to undefined if a peer is too old for the request. */
export const unlessOlder = <T>(answer: Promise<T>): Promise<T | undefined> => unless(['UNSUPPORTED'], answer)
