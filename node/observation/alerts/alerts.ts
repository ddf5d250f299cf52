/** Watches the conditions, and delivers what schedule.ts decides. A target that does not answer is tried again for a day. */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { Events } from '../../base/events/event-log.ts'
import { Tasks } from '../../base/tasks.ts'
import type { Condition } from './conditions.ts'
import { type Fired, firedOf, newSchedule, type Notice, resume, step } from './schedule.ts'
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
  isReporter(): boolean
}

const LOOK_MS = 10_000
/** Until this peer knows which others are alive. */
const START_MS = 60_000
/** Between the tries of one message. */
const AGAIN_MS = [10_000, 60_000, 300_000, 900_000, ...Array.from({ length: 24 }, () => 3_600_000)]
/** Messages that wait for a target; the oldest is dropped for a new one. */
const WAITING_MAX = 32

/** Alerts that are resolved also after a restart. */
const SAVED_MAX = 128

const time = number(-(2 ** 53), 2 ** 53)
const condition = record({ rule: clipped(64), subject: clipped(200), text: clipped(1_000), holdMs: time })
const stored = codec('alerts', list(record({ condition, sinceMs: time }), SAVED_MAX))
const namesOf = (fired: ReturnType<typeof stored.decode>): string =>
  fired.map((each) => `${each.condition.rule} ${each.condition.subject}`).join()

type Delivery = { readonly target: AlertTarget; readonly waiting: AlertMessage[]; isBusy: boolean }

export class Alerts {
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #tasks: Tasks
  readonly #schedule = newSchedule()
  /** Which alerts are on disk. */
  #saved = ''
  readonly #deliveries: readonly Delivery[]

  constructor(ports: Ports, deps: Dependencies) {
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
    this.#deliveries = (ports.alertTargets ?? []).map((target) => ({ target, waiting: [], isBusy: false }))
    const { clock, store } = ports
    const [found] = store.recovered(key('alerts'))
    // A damaged record must not keep a peer from starting.
    const fired = (found && readable(stored, found[1])) ?? []
    this.#saved = namesOf(fired)
    resume(this.#schedule, fired as Fired[], clock.nowMs(), clock.wallMs() - clock.nowMs())
  }

  start(): void {
    if (this.#deliveries.length > 0) this.#tasks.every(LOOK_MS, () => this.#look(), START_MS)
  }

  stop(): void {
    this.#tasks.stop()
  }

  #look(): void {
    const { clock } = this.#ports
    const notices = step(this.#schedule, clock.nowMs(), this.#deps.conditions(), this.#deps.isReporter())
    this.#save()
    if (notices.length === 0) return
    const message = this.#messageOf(notices)
    for (const delivery of this.#deliveries) {
      delivery.waiting.push(message)
      if (delivery.waiting.length > WAITING_MAX) delivery.waiting.splice(1, 1)
      this.#deliver(delivery)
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

  #deliver(delivery: Delivery, tries = 0): void {
    const [message] = delivery.waiting
    if (message === undefined || (delivery.isBusy && tries === 0)) return
    delivery.isBusy = true
    delivery.target.send(message, (outcome) => {
      if (this.#tasks.isStopped) return
      const { events } = this.#ports
      const { peerName: peer } = this.#deps
      const { name: target } = delivery.target
      const againMs = AGAIN_MS[tries]
      if (!outcome.ok && tries === 0)
        events.record('alert-undelivered', { peer, target, why: describeFailure(outcome.failure) })
      if (!outcome.ok && againMs !== undefined)
        return void this.#tasks.after(againMs, () => this.#deliver(delivery, tries + 1))
      if (outcome.ok) events.record('alert-sent', { peer, target, text: message.text })
      delivery.waiting.shift()
      delivery.isBusy = false
      this.#deliver(delivery)
    })
  }
}
