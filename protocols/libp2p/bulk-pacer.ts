/**
 * Paces bulk data so that it fills no queue, in which Raft messages and requests would wait:
 *
 * - what this peer sends, by the queue of its access link (rate/delay-based-rate.ts);
 * - what it receives, by the queue of the same link in the other direction: each sender is told its share.
 *
 * While bulk flows, both peers report to each other the queue between them, what arrived, and what the other may send.
 * These reports are called pulses. Data is not paced to a peer on the same LAN, to a peer that sends no reports, in a
 * swarm of many peers, through a web proxy, or over several lanes (lanes-channel.ts). In these cases
 * bulk/congestion-window.ts keeps queues short.
 */
import { failureOf } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { type Done, ok } from '../outcome.ts'
import { newAccessLink, pulseFor, receivePulse, trafficOf, updateLink } from '../rate/access-link.ts'
import { type Bucket, bucket, setRate } from '../rate/bucket.ts'
import { currentRate, UPDATE_MS } from '../rate/delay-based-rate.ts'
import { delayAnswer, delayAsk, PROTOCOL as DELAY, pulse } from '../rate/messages.ts'
import { addSample } from '../rate/queue-delay.ts'
import type { Channel, Transport } from '../transport.ts'
import { Pulses } from './pulses.ts'
import { FLOW_PAUSE_MS, type Shaper } from './shaper.ts'

/**
 * The most pulses (reports for rate control) that one update sends, whatever the number of peers, because each pulse
 * wakes both ends.
 */
const PULSES_PER_UPDATE = 2
/**
 * For this long after a flow begins, the round trip is measured at each update. A peer on the LAN that has just started
 * answers late, and must not be paced because of that.
 */
const MEASURE_AGAIN_MS = 1_000
const MEASURE_TIMEOUT_MS = 2_000
/** A peer with a shorter round trip counts as on the same LAN, where queues are too short to be worth pacing. */
const LAN_RTT_MS = 3
/** A peer that sends no report for this long does not pace its bulk data. */
const SILENT_MS = 2_000
/**
 * The most peers with which bulk data is still paced. Peers on the LAN count too, as they use the same link. A larger
 * swarm would take up to a tenth longer when paced (decision 18).
 */
const PACED_PEERS_MAX = 4
/** With channels to more distant peers than this, the speed of one channel says nothing about its link. */
const LANES_PEERS_MAX = 2
/** The largest burst after a pause, in ms of sending. It causes only a short queue. */
const BURST_MS = 12

type Options = {
  readonly transport: Pick<Transport, 'self' | 'request' | 'send' | 'serve' | 'blame'>
  readonly shaper: Shaper
  /** Returns the shortest round trip to a peer since it connected. */
  readonly minRttMs: (peer: PeerId) => number | undefined
  readonly openPulseSocket: (peer: PeerId) => Promise<Channel | undefined>
  /** Whether a web proxy is on the path to a peer (proxied.ts). */
  readonly isProxied?: (peer: PeerId) => boolean
}
type Receiver = {
  /** When bulk data began to flow to this receiver. */
  sinceMs: number
  /** The token bucket for the rate that the receiver allows. */
  readonly share: Bucket
  /** The buckets that limit the flow: `share`, and the bucket for everything that this peer sends. */
  readonly buckets: readonly Bucket[]
}

export class BulkPacer {
  readonly #options: Options
  readonly #link = newAccessLink()
  readonly #sending = bucket(Infinity, BURST_MS)
  readonly #receivers = new Map<PeerId, Receiver>()
  readonly #pulses: Pulses
  #turn = 0
  #timer: NodeJS.Timeout | undefined

  /** Starts answering other peers. Pacing begins only with `start`. */
  constructor(options: Options) {
    this.#options = options
    const { transport, shaper } = options
    transport.serve(DELAY, {
      request: (from, _, reply) => {
        const atUs = Math.round(performance.now() * 1_000)
        reply(ok(delayAnswer.encode({ atUs, readBytes: shaper.flow(from).readBytes })))
      },
    })
    this.#pulses = new Pulses({
      transport,
      openSocket: options.openPulseSocket,
      onPulse: (from, frame) => this.#receive(from, frame),
    })
  }

  start(): void {
    this.#options.shaper.onFlow((peer) => {
      const receiver = this.#receivers.get(peer)
      if (receiver !== undefined) receiver.sinceMs = performance.now()
      this.#timer ??= setInterval(() => this.#update(), UPDATE_MS).unref()
      this.#update()
    })
  }

  /** Measures a round trip, which gives the base delay of the return path before bulk data flows. */
  measure(peer: PeerId, timeoutMs: number, done: Done<unknown>): void {
    const startedMs = performance.now()
    this.#options.transport.request(peer, DELAY, delayAsk.encode({}), timeoutMs, (outcome) => {
      done(outcome)
      if (!outcome.ok) return
      const nowMs = performance.now()
      try {
        const { atUs } = delayAnswer.decode(outcome.value)
        const traffic = trafficOf(this.#link, peer)
        traffic.minRttMs = Math.min(traffic.minRttMs, nowMs - startedMs)
        addSample(traffic.delay, nowMs - atUs / 1_000, nowMs)
      } catch (error) {
        this.#options.transport.blame(peer, failureOf(error).code)
      }
    })
  }

  /** Forgets a peer that has disconnected and whose channels are closed. */
  forget(peer: PeerId): void {
    this.#link.peers.delete(peer)
    this.#receivers.delete(peer)
    this.#options.shaper.forgetFlow(peer)
    this.#pulses.forget(peer)
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#pulses.closeOwn()
  }

  /** Whether channels are open with so many peers that together they fill any link. */
  get isSwarm(): boolean {
    return this.#options.shaper.partners().filter((peer) => this.isFar(peer)).length > LANES_PEERS_MAX
  }

  /** Whether the peer is outside this LAN; false while that is unknown. */
  isFar(peer: PeerId): boolean {
    const rttMs = this.#link.peers.get(peer)?.minRttMs ?? Infinity
    return Math.min(this.#options.minRttMs(peer) ?? 0, rttMs) >= LAN_RTT_MS
  }

  #update(): void {
    const { isProxied, shaper, minRttMs } = this.#options
    const nowMs = performance.now()
    const isReceiver = (peer: PeerId): boolean => nowMs <= shaper.flow(peer).sentMs + FLOW_PAUSE_MS
    const isSender = (peer: PeerId): boolean => nowMs <= shaper.flow(peer).readMs + FLOW_PAUSE_MS
    const flowing = shaper.partners().filter((peer) => isReceiver(peer) || isSender(peer))
    if (flowing.length === 0) return this.close()
    const areMany = shaper.partners().length > PACED_PEERS_MAX
    const paced = areMany ? [] : flowing.filter((peer) => this.isFar(peer) && isProxied?.(peer) !== true)
    for (const peer of flowing) if (!paced.includes(peer)) shaper.pace(peer, UNPACED)
    if (paced.length === 0) return
    const receivers = paced.filter(isReceiver)
    const senders = paced.filter(isSender)
    const rttMs = paced.reduce((sum, peer) => sum + (minRttMs(peer) ?? 0), 0) / paced.length
    const read = senders.map((peer) => ({ peer, readBytes: shaper.flow(peer).readBytes }))
    updateLink(this.#link, receivers, read, { nowMs, rttMs })
    setRate(this.#sending, currentRate(this.#link.sending, nowMs), nowMs)
    for (const peer of receivers) {
      const receiver = this.#receiver(peer, nowMs)
      const { sendRate, reportedMs } = trafficOf(this.#link, peer)
      setRate(receiver.share, sendRate, nowMs)
      const isSilent = nowMs > Math.max(reportedMs, receiver.sinceMs) + SILENT_MS
      shaper.pace(peer, isSilent || shaper.flow(peer).unpacedChannels > 0 ? UNPACED : receiver.buckets)
      if (nowMs < receiver.sinceMs + MEASURE_AGAIN_MS) this.measure(peer, MEASURE_TIMEOUT_MS, () => {})
    }
    for (let n = 0; n < Math.min(PULSES_PER_UPDATE, paced.length); n++)
      this.#send(paced[this.#turn++ % paced.length] as PeerId, nowMs)
  }

  #send(peer: PeerId, nowMs: number): void {
    const { shaper } = this.#options
    const { readBytes, queueMs, share } = pulseFor(this.#link, peer, shaper.flow(peer).readBytes, nowMs)
    const frame = pulse.encode({
      atUs: Math.round(nowMs * 1_000),
      readBytes,
      ...(queueMs !== undefined && { queueUs: Math.round(queueMs * 1_000) }),
      ...(share < Infinity && { share: Math.ceil(share * 1_000) }),
    })
    this.#pulses.send(peer, frame)
  }

  #receive(from: PeerId, frame: Uint8Array): void {
    try {
      const { atUs, readBytes, queueUs, share = Infinity } = pulse.decode(frame)
      const queueMs = queueUs === undefined ? undefined : queueUs / 1_000
      const report = { atMs: atUs / 1_000, readBytes, queueMs, share: share / 1_000 }
      receivePulse(this.#link, from, report, performance.now())
    } catch (error) {
      this.#options.transport.blame(from, failureOf(error).code)
    }
  }

  #receiver(peer: PeerId, nowMs: number): Receiver {
    let receiver = this.#receivers.get(peer)
    if (receiver === undefined) {
      const share = bucket(Infinity, BURST_MS)
      receiver = { sinceMs: nowMs, share, buckets: [share, this.#sending] }
      this.#receivers.set(peer, receiver)
    }
    return receiver
  }
}

const UNPACED: readonly Bucket[] = []
