/**
 * A simulated connection between two peer processes. It delivers bytes in order in each direction. Bytes arrive late
 * after packet loss, and are held back while the path is cut. The connection ends if the cut lasts.
 */
import type { Timer } from '../../protocols/clock.ts'
import { type Purpose, purposeOf } from '../../protocols/traffic.ts'
import { STREAM_OPENING_BYTES } from './handshakes.ts'
import type { Life } from '../peer-process.ts'
import { type Links, PACKET_HEADERS_BYTES, type Port } from './links.ts'
import type { Random } from '../random.ts'
import type { World } from '../world.ts'
import { type Activity, newActivity } from '../../protocols/keep-alive.ts'

/** One end of a connection. */
export type End = { readonly port: Port; readonly life: Life }
type Held = {
  readonly bytes: number
  readonly bulk: boolean
  readonly purpose: Purpose
  readonly run: () => void
}
type Direction = {
  readonly from: End
  readonly to: End
  /** The arrival time of the bytes that were sent last. Later bytes never arrive before it. */
  dueMs: number
  /** The arrival time of bytes that no answer has acknowledged yet, or -1. */
  arrivedMs: number
  held: Held[]
  heldSinceMs: number
  /** The time from which the stream of each protocol can be used. */
  streams: Map<string, number> | undefined
  /** The keep-alive activity of the end that sends in this direction. */
  readonly activity: Activity
}

/** The round trips for the handshakes of TCP, encryption and the stream multiplexer. */
export const HANDSHAKE_ROUND_TRIPS = 3
/** The most frames that are held while the path is cut. The oldest are dropped, as with a full send buffer. */
const HELD_MAX = 1_024
/** The keep-alive of a connection ends it after this long without an answer. */
const GIVE_UP_MS = 8_000
/** The time for two unanswered pings, after which the connection ends. */
const PINGS_LOST_MS = 10_000

export type Wire = {
  readonly world: World
  readonly links: Links
  readonly random: Random
  /** Reports each arrival of bytes, so that it enters the run's event hash. */
  arrived(from: Port, to: Port, bytes: number, purpose: Purpose): void
}

export class Connection {
  readonly dialler: End
  readonly listener: End
  /** Called once, when the network or a user of the connection ends it. */
  onEnd: () => void = () => {}
  onDown: () => void = () => {}
  /**
   * Returns whether neither end pings the connection regularly. In that case only a call of `ping` detects that it is
   * dead.
   */
  isQuiet: () => boolean = () => false
  readonly #wire: Wire
  readonly #there: Direction
  readonly #back: Direction
  #up = true
  /** Whether one end is dead, so that healing the path does not restore the connection. */
  #lost = false
  #giveUp: Timer | undefined

  constructor(wire: Wire, dialler: End, listener: End) {
    this.#wire = wire
    this.dialler = dialler
    this.listener = listener
    this.#there = direction(dialler, listener, wire.world.nowMs)
    this.#back = direction(listener, dialler, wire.world.nowMs)
  }

  other(end: End): End {
    return end === this.dialler ? this.listener : this.dialler
  }

  activityAt({ life }: End): Activity {
    return (life === this.dialler.life ? this.#there : this.#back).activity
  }

  /**
   * Pings the other end.
   * @returns Whether the ping is answered. If it is not, the connection ends unless its path heals soon.
   */
  ping(): boolean {
    const { world, links } = this.#wire
    const a = this.dialler.port
    const b = this.listener.port
    if (!this.#lost && !links.blocked(a, b) && !links.blocked(b, a)) return true
    this.#giveUp ??= world.after(PINGS_LOST_MS, () => this.close())
    return false
  }

  /** Carries `bytes` from one end to the other and runs `run` there, unless the connection ends before. */
  carry(from: End, bytes: number, bulk: boolean, purpose: Purpose, run: () => void): void {
    if (!this.#up) return
    const direction = from === this.dialler ? this.#there : this.#back
    if (direction.held.length > 0 || this.#wire.links.blocked(direction.from.port, direction.to.port)) {
      if (direction.held.length === 0) direction.heldSinceMs = this.#wire.world.nowMs
      direction.held.push({ bytes, bulk, purpose, run })
      if (direction.held.length > HELD_MAX) direction.held.shift()
      return
    }
    this.#send(direction, { bytes, bulk, purpose, run }, 0)
  }

  /**
   * Opens the stream of a protocol unless it is open, which takes a round trip.
   * @returns The time from which the stream can be used.
   */
  openStream(protocol: string, from: End): number {
    const { world, links } = this.#wire
    const direction = from === this.dialler ? this.#there : this.#back
    direction.streams ??= new Map()
    let openMs = direction.streams.get(protocol)
    if (openMs === undefined) {
      openMs = Math.ceil(world.nowMs + links.meanRoundTripMs(from.port, direction.to.port))
      direction.streams.set(protocol, openMs)
      links.charge(from.port, direction.to.port, STREAM_OPENING_BYTES, purposeOf(protocol))
    }
    return openMs
  }

  /** Works like `carry`, but first waits until the protocol's stream is open. */
  carryOn(protocol: string, from: End, bytes: number, run: () => void): void {
    const { world } = this.#wire
    const purpose = purposeOf(protocol)
    const openMs = this.openStream(protocol, from)
    // A frame sent at the very moment when the stream opens is scheduled too, so that it does not overtake the frames
    // that have waited.
    if (world.nowMs > openMs) this.carry(from, bytes, false, purpose, run)
    else world.at(openMs, () => from.life.alive && this.carry(from, bytes, false, purpose, run))
  }

  /** Checks the path again after a cut or a healing. */
  checkPath(): void {
    if (!this.#up || this.#lost) return
    const { world, links, random } = this.#wire
    const { port: a } = this.dialler
    const { port: b } = this.listener
    if (links.blocked(a, b) || links.blocked(b, a)) {
      if (!this.isQuiet())
        this.#giveUp ??= world.after(GIVE_UP_MS * (0.75 + random() / 2), () => this.close())
    } else {
      this.#giveUp?.cancel()
      this.#giveUp = undefined
    }
    for (const direction of [this.#there, this.#back]) {
      if (direction.held.length === 0 || links.blocked(direction.from.port, direction.to.port)) continue
      // TCP doubles its retransmission timeout: after a silence of s it sends again within another s.
      const late = random() * (world.nowMs - direction.heldSinceMs)
      for (const held of direction.held.splice(0)) this.#send(direction, held, late)
    }
  }

  /** Closes the connection and drops all bytes in flight. */
  close(): void {
    if (!this.#up) return
    this.#up = false
    this.#giveUp?.cancel()
    this.onEnd()
    this.onDown()
  }

  /**
   * Marks one end as dead. With `told`, the other end learns of it after the link's latency. Otherwise it finds out
   * through its keep-alive.
   */
  lose(dead: End, told: boolean): void {
    if (!this.#up || this.#lost) return
    this.#lost = true
    if (!told && this.isQuiet()) return
    const { world, links, random } = this.#wire
    const patience = told
      ? links.latencyMs(dead.port, this.other(dead).port)
      : GIVE_UP_MS * (0.75 + random() / 2)
    this.#giveUp?.cancel()
    this.#giveUp = world.after(patience, () => this.close())
  }

  #send(direction: Direction, { bytes, bulk, purpose, run }: Held, late: number): void {
    const { world, links } = this.#wire
    const due = links.dueMs(direction.from.port, direction.to.port, bytes, bulk, purpose)
    const opposite = direction === this.#there ? this.#back : this.#there
    // An immediate answer piggybacks the TCP acknowledgement, so the separate packet that was charged for the
    // acknowledgement is refunded.
    if (opposite.arrivedMs === world.nowMs)
      links.charge(direction.from.port, direction.to.port, -PACKET_HEADERS_BYTES, purpose)
    opposite.arrivedMs = -1
    if (due === undefined) return
    direction.dueMs = Math.max(direction.dueMs, due + late)
    world.at(direction.dueMs, () => {
      if (!this.#up || !direction.to.life.alive) return
      direction.arrivedMs = world.nowMs
      this.#wire.arrived(direction.from.port, direction.to.port, bytes, purpose)
      direction.to.life.run(run)
    })
  }
}

const direction = (from: End, to: End, nowMs: number): Direction => ({
  from,
  to,
  dueMs: 0,
  arrivedMs: -1,
  held: [],
  heldSinceMs: 0,
  streams: undefined,
  activity: newActivity(nowMs),
})
