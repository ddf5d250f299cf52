/** Looks for the conditions of alerts, and sends their messages. */
import { Alerts, type Delivery, pauseMsOf } from '../../observation/alerts/alerts.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { alertConditions, alertDuties, VmStarts } from './alert-facts.ts'
import type { Context } from './context.ts'

const LOOK_MS = 10_000
/** The delay before the first check for alerts, which lets this peer learn which other peers are alive. */
const START_MS = 60_000

const watchOf = memory((context: Context) => {
  const { peerName, siteName } = context.config.identity
  const starts = new VmStarts()
  starts.follow(context)
  const alerts = new Alerts(context.ports, {
    peerName,
    siteName,
    conditions: () => alertConditions(context, starts),
    duties: () => alertDuties(context),
  })
  return { alerts, pauseMs: START_MS }
})

const hasTargets = ({ config, ports }: Context): boolean =>
  config.alerts !== undefined && Boolean(ports.alertTargets?.length)

export const ALERT_WATCH: Loop<Context> = {
  name: 'alert-watch',
  on: 'every-peer',
  due: hasTargets,
  delayMs: (context) => watchOf(context).pauseMs,
  run(context) {
    watchOf(context).pauseMs = LOOK_MS
    watchOf(context).alerts.look()
    context.loops.wake(ALERT_DELIVERY.name)
  },
}

/** The loop that sends queued alerts. It runs separately for each alert target, keyed by the target's index. */
export const ALERT_DELIVERY: Loop<Context> = {
  name: 'alert-delivery',
  on: 'every-peer',
  due: (context) =>
    hasTargets(context) &&
    watchOf(context).alerts.deliveries.flatMap(({ waiting }, at) => (waiting.length > 0 ? String(at) : [])),
  delayMs: (context, at) => pauseMsOf(deliveryAt(context, at)),
  run: (context, at) => watchOf(context).alerts.deliver(deliveryAt(context, at)),
}

const deliveryAt = (context: Context, at: string) =>
  watchOf(context).alerts.deliveries[Number(at)] as Delivery
