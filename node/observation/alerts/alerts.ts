/**
 * Watches the alert conditions, and delivers the messages that schedule.ts decides on. Delivery to a target that does
 * not answer is retried for a day.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Events } from '../../base/events/event-log.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Condition } from './conditions.ts'
import { type Duty, type Fired, firedOf, newSchedule, type Notice, resume, step } from './schedule.ts'
import type { AlertMessage, AlertTarget } from './target.ts'
import { codec } from '../../../protocols/codec.ts'
import { readable } from '../../../protocols/features.ts'
import { clipped, list, number, record } from '../../../protocols/shape.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Store } from '../../../storage/store.ts'

type Ports = {
  readonly clock: Clock
  readonly events: Events
  readonly store: Store
  readonly alertTargets?: readonly AlertTarget[]
}
type Dependencies = {
  readonly peerName: string
  readonly siteName: string
  conditions(): Condition[]
  /** Returns what this peer does about each condition at present. */
  duties(): (condition: Condition) => Duty
}

/** The delays between the attempts to deliver one message. */
const AGAIN_MS = [10_000, 60_000, 300_000, 900_000, ...Array.from({ length: 24 }, () => 3_600_000)]
/** The most messages that may wait for a target. Beyond it, the oldest message after the one being delivered is dropped. */
const WAITING_MAX = 32

/** The most fired alerts that are saved on disk, so that they can be resolved after a restart. */
const SAVED_MAX = 128

const time = number(-(2 ** 53), 2 ** 53)
const condition = record({ rule: clipped(64), subject: clipped(200), text: clipped(1_000), holdMs: time })
const stored = codec('alerts', list(record({ condition, sinceMs: time }), SAVED_MAX))
const namesOf = (fired: ReturnType<typeof stored.decode>): string =>
  fired.map((each) => `${each.condition.rule} ${each.condition.subject}`).join()

export type Delivery = { readonly target: AlertTarget; readonly waiting: AlertMessage[]; failures: number }

export class Alerts {
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #schedule = newSchedule()
  /** The names of the alerts that are saved on disk, joined into one string. */
  #saved = ''
  readonly deliveries: readonly Delivery[]

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.deliveries = (ports.alertTargets ?? []).map((target) => ({ target, waiting: [], failures: 0 }))
    const { clock, store } = ports
    const [found] = store.recovered(key('alerts'))
    // A damaged record must not keep a peer from starting.
    const fired = (found && readable(stored, found[1])) ?? []
    this.#saved = namesOf(fired)
    resume(this.#schedule, fired as Fired[], clock.nowMs(), clock.wallMs() - clock.nowMs())
  }

  look(): void {
    const { clock } = this.#ports
    const notices = step(this.#schedule, clock.nowMs(), this.#deps.conditions(), this.#deps.duties())
    this.#save()
    if (notices.length === 0) return
    const message = this.#messageOf(notices)
    for (const delivery of this.deliveries) {
      delivery.waiting.push(message)
      if (delivery.waiting.length > WAITING_MAX) delivery.waiting.splice(1, 1)
    }
  }

  #save(): void {
    const { clock, store } = this.#ports
    const fired = firedOf(this.#schedule, clock.wallMs() - clock.nowMs()).slice(0, SAVED_MAX)
    if (namesOf(fired) === this.#saved) return
    this.#saved = namesOf(fired)
    store.write([{ kind: 'put', key: key('alerts'), value: stored.encode(fired) }], false, () => {})
  }

  #messageOf(notices: readonly Notice[]): AlertMessage {
    const { clock } = this.#ports
    const { peerName: peer, siteName: site } = this.#deps
    const startedMs = clock.wallMs() - clock.nowMs()
    const timeOf = (ms: number): string => new Date(Math.round(startedMs + ms)).toISOString()
    return {
      text: notices.map(({ state, text }) => (state === 'firing' ? text : `resolved: ${text}`)).join('\n'),
      site,
      peer,
      at: timeOf(clock.nowMs()),
      alerts: notices.map(({ rule, sinceMs, state, subject, text }) => ({
        state,
        rule,
        subject,
        text,
        since: timeOf(sinceMs),
      })),
    }
  }

  /** Makes one attempt to send the oldest message that waits for a target. */
  *deliver(delivery: Delivery): Routine {
    const { events } = this.#ports
    const [message] = delivery.waiting
    if (message === undefined) return
    const about = { peer: this.#deps.peerName, target: delivery.target.name }
    const outcome = yield* attempt(waitFor((done) => delivery.target.send(message, done)))
    if (outcome.ok) events.record('alert-sent', { ...about, text: message.text })
    else if (delivery.failures === 0)
      events.record('alert-undelivered', { ...about, why: describeFailure(outcome.failure) })
    const isOver = outcome.ok || delivery.failures === AGAIN_MS.length
    delivery.failures = isOver ? 0 : delivery.failures + 1
    if (isOver) delivery.waiting.shift()
    must(outcome)
  }
}

export const pauseMsOf = ({ failures }: Delivery): number => AGAIN_MS[failures - 1] ?? 0
