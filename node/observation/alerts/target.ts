/** Port: where alerts go. targets.ts makes the real ones from the configuration. */
import type { Done } from '../../../protocols/outcome.ts'
import type { Notice } from './schedule.ts'

export type AlertMessage = {
  /** One line for each alert: chat programs show it. */
  readonly text: string
  readonly site: string
  /** Name of the peer that sends it. */
  readonly peer: string
  readonly at: string
  readonly alerts: readonly (Pick<Notice, 'state' | 'subject' | 'text'> & {
    /** `test`: of `godwit alert test`. */
    readonly rule: Notice['rule'] | 'test'
    readonly since: string
  })[]
}

export type AlertTarget = {
  /** Its key in the configuration, whose value may be a secret. */
  readonly name: string
  /** Why a message that was sent without a failure may still be lost; absent where the receiver confirms it. */
  readonly whyUnconfirmed?: string
  /** Fails when it was not taken, or not in time. The failure holds no part of the URL. */
  send(message: AlertMessage, done: Done<void>): void
}
