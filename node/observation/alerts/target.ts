/** The port for the destinations of alerts. targets.ts makes the real targets from the configuration. */
import type { Done } from '../../../protocols/outcome.ts'
import type { Notice } from './schedule.ts'

export type AlertMessage = {
  /** The text that chat programs show, with one line for each alert. */
  readonly text: string
  readonly site: string
  /** The name of the peer that sends the message. */
  readonly peer: string
  readonly at: string
  readonly alerts: readonly (Pick<Notice, 'state' | 'subject' | 'text'> & {
    /** The rule that fired, or `test` for an alert from `godwit alert test`. */
    readonly rule: Notice['rule'] | 'test'
    readonly since: string
  })[]
}

export type AlertTarget = {
  /** The alert target's key in the configuration. The key serves as the name because its value may be a secret. */
  readonly name: string
  /** Why a message that was sent without a failure may still be lost; absent where the receiver confirms it. */
  readonly whyUnconfirmed?: string
  /** Sends a message, and fails if the receiver does not accept it in time. The failure contains no part of the URL. */
  send(message: AlertMessage, done: Done<void>): void
}
