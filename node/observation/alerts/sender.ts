/** Makes an alert target of a function that sends one message. */
import { failed, ok } from '../../../protocols/outcome.ts'
import { clean } from '../../base/text.ts'
import type { AlertMessage, AlertTarget } from './target.ts'

/** The time that a server has to accept a message. `godwit alert test` waits for all targets. */
export const ANSWER_MS = 10_000
export const NO_ANSWER = `no answer within ${ANSWER_MS / 1_000} s`

/** @param send Rejects with an error whose message operators may see. */
export const targetOf = (name: string, send: (message: AlertMessage) => Promise<void>): AlertTarget => ({
  name,
  send: (message, done) =>
    void send(message).then(
      () => done(ok(undefined)),
      (error: Error) =>
        done(failed({ code: 'IO', path: name, why: clean(error.message).replaceAll('\n', ' ') })),
    ),
})
