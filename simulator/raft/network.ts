/**
 * The network between the simulated cores, in two models. *Datagrams* are for fault injection: each message may be
 * lost, repeated at once or much later, and overtaken. *Streams* are for measuring behaviour on a WAN, because Raft
 * runs over TCP: messages of a connection arrive in order, a loss delays the message and everything behind it, and a
 * long cut ends the connection, which both ends learn.
 *
 * Links connect hosts. Each direction can be blocked (a partition) or clogged (nothing arrives until later).
 */
import type { Random } from '../random.ts'
import type { Timeline } from './timeline.ts'

export type Delay = {
  /** One-way latency in µs: at least `minUs`, and `meanUs` more on average. */
  readonly minUs: number
  readonly meanUs: number
  /** An additional delay of up to this length, uniformly distributed. */
  readonly spreadUs?: number
}

export type NetworkRates = {
  readonly model: 'datagrams' | 'streams'
  readonly delay: Delay
  readonly loss: number
  /** The probability that a message is duplicated. The duplicate has a delay of its own. */
  readonly duplicate: number
  /** The probability that a message is replayed up to `replayUs` later, when it may be out of date. */
  readonly replay: number
  readonly replayUs: number
  /** Whether datagrams arrive in the order in which they were sent. */
  readonly ordered: boolean
}

type Link = {
  blocked: boolean
  cloggedUntilUs: number
  /** The arrival time of the newest message on the link. */
  lastUs: number
  flying: number
  /** The time since which the link is blocked. In the stream model, `held` has the messages that wait meanwhile. */
  blockedAtUs: number
  held: (() => void)[]
  /** Whether a new connection has replaced this link, so that its messages in flight are lost. */
  ended: boolean
  delay: Delay | undefined
  loss: number | undefined
}

const newLink = (): Link => ({
  blocked: false,
  cloggedUntilUs: 0,
  lastUs: 0,
  flying: 0,
  blockedAtUs: 0,
  held: [],
  ended: false,
  delay: undefined,
  loss: undefined,
})

/** The most messages in flight on a link. Further messages are lost, as in a full queue. */
const FLYING_MAX = 512
/** In Linux, TCP's first retransmission timeout is a round trip plus this time. */
const RETRANSMIT_MIN_US = 200_000
/** The number of retransmissions before a connection is given up. The wait doubles with each retransmission. */
const RETRANSMITS_MAX = 5

export class RaftNetwork {
  readonly rates: NetworkRates
  /** The numbers of messages sent and lost, for the report. */
  sent = 0
  lost = 0
  /** Called for both ends when a connection is given up. Streams only. */
  onReset: (from: number, to: number) => void = () => {}
  readonly #timeline: Timeline
  readonly #dice: Random
  readonly #links: Link[][] = []
  /** Whether the network loses and repeats messages. It is false in the liveness phase. */
  #hostile = true

  constructor(timeline: Timeline, dice: Random, rates: NetworkRates) {
    this.#timeline = timeline
    this.#dice = dice
    this.rates = rates
  }

  link(from: number, to: number): Link {
    const row = (this.#links[from] ??= [])
    return (row[to] ??= newLink())
  }

  /** Blocks directions of links. `isBlocked` is asked for all pairs of `hosts`. */
  partition(hosts: readonly number[], isBlocked: (from: number, to: number) => boolean): void {
    for (const from of hosts) {
      for (const to of hosts) if (from !== to) this.block(from, to, isBlocked(from, to))
    }
  }

  block(from: number, to: number, blocked: boolean): void {
    const link = this.link(from, to)
    if (blocked && !link.blocked) link.blockedAtUs = this.#timeline.nowUs
    if (!blocked && link.blocked && link.held.length > 0) this.#resume(link)
    link.blocked = blocked
  }

  /**
   * Ends the faults, except for the hosts that `isBlocked` cuts off for good. All connections are new and messages in
   * flight are lost: otherwise messages of a leader that is gone could return as long as replays may take.
   */
  endFaults(hosts: readonly number[], isBlocked: (from: number, to: number) => boolean): void {
    this.#hostile = false
    for (const row of this.#links) {
      for (const [to, link] of row?.entries() ?? []) {
        if (link === undefined) continue
        this.lost += link.held.splice(0).length
        link.ended = true
        row[to] = { ...newLink(), delay: link.delay, loss: link.loss }
      }
    }
    this.partition(hosts, isBlocked)
  }

  /**
   * Sends a message.
   * @param arrive Runs at the arrival of each copy.
   */
  send(from: number, to: number, arrive: () => void): void {
    this.sent++
    const link = this.link(from, to)
    if (this.rates.model === 'streams') return this.#stream(link, from, to, arrive)
    if (link.flying >= FLYING_MAX) return void this.lost++
    const { loss, duplicate, replay, replayUs } = this.rates
    if (this.#hostile && duplicate > 0 && this.#dice.chance(duplicate))
      this.#fly(link, this.#delay(link), arrive)
    // A late replay delays no other message, because an ordered network keeps only the order of the original messages.
    if (this.#hostile && replay > 0 && this.#dice.chance(replay))
      this.#arrive(link, this.#timeline.nowUs + this.#dice() * replayUs, arrive)
    if (this.#hostile && this.#dice.chance(link.loss ?? loss)) return void this.lost++
    this.#fly(link, this.#delay(link), arrive)
  }

  #delay({ delay = this.rates.delay }: Link): number {
    const { minUs, meanUs, spreadUs = 0 } = delay
    return minUs + meanUs * -Math.log(1 - this.#dice()) + (spreadUs === 0 ? 0 : spreadUs * this.#dice())
  }

  #fly(link: Link, delayUs: number, arrive: () => void): void {
    const { nowUs } = this.#timeline
    let atUs = Math.max(nowUs + delayUs, link.cloggedUntilUs)
    if (this.rates.ordered) atUs = link.lastUs = Math.max(atUs, link.lastUs)
    this.#arrive(link, atUs, arrive)
  }

  #arrive(link: Link, atUs: number, arrive: () => void): void {
    link.flying++
    this.#timeline.after(atUs - this.#timeline.nowUs, () => {
      link.flying--
      if (link.blocked || link.ended) this.lost++
      else arrive()
    })
  }

  /** Sends a message over a stream, on which messages arrive in order and packet loss only delays them. */
  #stream(link: Link, from: number, to: number, arrive: () => void): void {
    const { nowUs } = this.#timeline
    const loss = this.#hostile ? (link.loss ?? this.rates.loss) : 0
    let delayUs = this.#delay(link)
    let waitUs = RETRANSMIT_MIN_US + 2 * delayUs
    for (let again = 0; again < RETRANSMITS_MAX && this.#dice.chance(loss); again++, waitUs *= 2)
      delayUs += waitUs
    link.lastUs = Math.max(nowUs + delayUs, link.lastUs, link.cloggedUntilUs)
    this.#timeline.after(link.lastUs - nowUs, () => {
      if (link.ended) return void this.lost++
      if (!link.blocked && link.held.length === 0) return arrive()
      if (link.held.length === 0) this.#giveUpLater(link, from, to)
      if (link.held.length < FLYING_MAX) link.held.push(arrive)
      else this.lost++
    })
  }

  /** A link that stays blocked for all retransmissions ends the connection. */
  #giveUpLater(link: Link, from: number, to: number): void {
    const { blockedAtUs } = link
    this.#timeline.after(RETRANSMIT_MIN_US * (2 ** (RETRANSMITS_MAX + 1) - 1), () => {
      if (!link.blocked || link.blockedAtUs !== blockedAtUs) return
      this.lost += link.held.splice(0).length
      this.onReset(from, to)
    })
  }

  /** Messages that waited behind a cut arrive with the next retransmission, in order. */
  #resume(link: Link): void {
    const cutUs = this.#timeline.nowUs - link.blockedAtUs
    let nextUs = RETRANSMIT_MIN_US
    for (let waitUs = RETRANSMIT_MIN_US; nextUs < cutUs; nextUs += waitUs) waitUs *= 2
    this.#timeline.after(nextUs - cutUs, () => {
      if (!link.blocked) for (const arrive of link.held.splice(0)) arrive()
    })
  }
}
