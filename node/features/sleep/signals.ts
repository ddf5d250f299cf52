/**
 * Sends the signal that wakes a host: Wake-on-LAN packets, or the hook `sleep.wakeCommand`. The peers that can do so
 * take turns.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, spawn, suspend, within } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { recordOf } from './records.ts'
import { awakePeers } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

/** The interval at which wake signals are repeated, because a host that is still shutting down ignores them. */
const SIGNAL_MS = 5_000
/** The timeout for a peer to send the signal that wakes a host. It covers the 30 s that `sleep.wakeCommand` may take. */
const ANSWER_MS = 35_000
export const LOOK_MS = 500

/** The reason why a power operation has failed, or `undefined` after a success. */
export type Fault = string | undefined

/** The signals of one attempt to wake a host. */
export class Signals {
  isSending = false
  readonly #context: Context
  readonly #host: PeerId
  #count = 0
  #dueMs = 0
  #isSent = false
  #fault: string | undefined

  constructor(context: Context, host: PeerId) {
    this.#context = context
    this.#host = host
  }

  /** The reason why no signal to wake the host could be sent. It is `undefined` if a signal was sent, or none was tried. */
  get fault(): string | undefined {
    return this.#isSent ? undefined : this.#fault
  }

  get whyUnanswered(): string {
    return this.fault ?? `it has not answered within ${timeoutMsOf(this.#context, this.#host) / 1_000} s`
  }

  *sendIfDue(pauseMs = SIGNAL_MS): Routine {
    const context = this.#context
    const { clock } = context.ports
    if (this.isSending || clock.nowMs() < this.#dueMs) return
    const awake = awakePeers(context)
    const known = recordOf(context, this.#host)?.sleeper?.wakers.filter((peer) => awake.includes(peer)) ?? []
    const wakers = known.length > 0 ? known : awake
    const waker = wakers[this.#count++ % wakers.length] ?? context.config.identity.peer
    this.isSending = true
    const params = { host: this.#host }
    const sent = yield* attempt(ask(context, waker, 'sleep.signal', params, { timeoutMs: ANSWER_MS }))
    const fault = sent.ok ? sent.value.fault : describeFailure(sent.failure)
    if (fault === undefined) this.#isSent = true
    else this.#fault = `on ${nameOfPeer(context, waker)}, ${fault}`
    this.isSending = false
    this.#dueMs = clock.nowMs() + pauseMs
  }
}

export const timeoutMsOf = (context: Context, host: PeerId): number =>
  (recordOf(context, host)?.sleeper ?? context.ports.power).timeoutMs

export function* signalHere(context: Context, host: PeerId): Routine<Fault> {
  const { agreement, config, ports } = context
  const name = agreement.site.state.hosts[host]?.name
  if (name === undefined) return 'it is no host of this site'
  const woken = { name, site: config.identity.siteName, card: recordOf(context, host)?.sleeper?.card }
  return yield* suspend<Fault>((resume) => ports.power.wake(woken, resume))
}

/**
 * Wakes a host with a local job that needs no log. A site without a majority uses it, because its recovery needs every
 * host.
 */
export function* wakeWithoutLog(context: Context, host: PeerId): Routine<{ job: string }> {
  const { jobs, observation } = context
  const { clock } = context.ports
  const peer = nameOfPeer(context, host)
  const known = jobs
    .list()
    .find(({ kind, state, subject }) => kind === 'wake' && state === 'running' && subject === peer)
  if (known !== undefined) return { job: known.id }
  return yield* startJob(context, { kind: 'wake', subject: peer }, function* (job) {
    const signals = new Signals(context, host)
    const endMs = clock.nowMs() + timeoutMsOf(context, host)
    // A cancel must end the job at once. Otherwise the next `peer wake` would join the cancelled job.
    const cancel = yield* spawn(suspend<Event>((resume) => job.signal.addEventListener('abort', resume)))
    job.phase('waking')
    for (;;) {
      job.endIfCancelled(`job ${job.id}`)
      if (observation.liveness.answers(host)) return {}
      if (clock.nowMs() >= endMs) refuse({ code: 'NOT_WOKEN', peer, why: signals.whyUnanswered })
      if (context.isReady()) yield* spawn(signals.sendIfDue())
      yield* within(LOOK_MS, cancel.join())
    }
  })
}
