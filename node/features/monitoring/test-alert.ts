/** Handles `alert test`: sends one message to each alert target without retries, and reports the results. */
import type { z } from 'zod'
import { describeFailure } from '../../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { waitFor } from '../../base/routine.ts'
import { all } from '../../base/tasks.ts'
import { senderOf } from '../../observation/alerts/services.ts'
import type { AlertMessage, AlertTarget } from '../../observation/alerts/target.ts'
import type { deliveryView } from '../../rpc/views.ts'
import type { Handlers } from './context.ts'

export type DeliveryView = z.infer<typeof deliveryView>

export const ALERT_TEST = {
  'alert.test'({ config, ports }) {
    const { peerName: peer, siteName: site } = config.identity
    const at = new Date(ports.clock.wallMs()).toISOString()
    return waitFor<DeliveryView[]>((done) => sendTest(ports.alertTargets ?? [], { peer, site, at }, done))
  },
} satisfies Handlers

/**
 * Sends a test alert to each target. It takes a callback, because the CLI also calls it when no peer runs.
 *
 * @returns A function that gives the results so far, for a caller that cannot wait for `done`.
 */
export function sendTest(
  targets: readonly AlertTarget[],
  { at, peer, site }: Pick<AlertMessage, 'at' | 'peer' | 'site'>,
  done: Done<DeliveryView[]>,
): () => DeliveryView[] {
  const why = 'no answer within the --timeout of this command; the alert may still arrive'
  const deliveries = targets.map(({ name }): DeliveryView => ({ target: name, result: 'unconfirmed', why }))
  const soFar = (): DeliveryView[] => [...deliveries]
  if (targets.length === 0) {
    const next =
      'set alerts.mailTo and alerts.mailServer, or another key alerts.*, then restart the peer; godwit alert test --help has an example'
    done(failed({ code: 'USAGE', why: `${peer} has no target for alerts`, next }))
    return soFar
  }
  const subject = senderOf({ peer, site })
  const text = `test alert from ${subject}: nothing is wrong`
  const message: AlertMessage = {
    text,
    site,
    peer,
    at,
    alerts: [{ state: 'firing', rule: 'test', subject, text, since: at }],
  }
  all(
    targets.entries(),
    ([index, target], next) =>
      target.send(message, (outcome) => {
        deliveries[index] = deliveryOf(target, outcome)
        next()
      }),
    () => done(ok(deliveries)),
  )
  return soFar
}

function deliveryOf({ whyUnconfirmed, name: target }: AlertTarget, outcome: Outcome<void>): DeliveryView {
  if (outcome.ok)
    return { target, result: whyUnconfirmed ? 'unconfirmed' : 'arrived', why: whyUnconfirmed ?? '' }
  const { failure } = outcome
  return { target, result: 'failed', why: failure.code === 'IO' ? failure.why : describeFailure(failure) }
}
