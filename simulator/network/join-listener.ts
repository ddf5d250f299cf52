/**
 * A fake of the join listener on virtual time. A new peer sends its request to another peer, which answers only while
 * its join listener is open.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { JoinHello, JoinWelcome } from '../../protocols/join/messages.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { JoinListener } from '../../node/drivers/network/join-listener.ts'
import type { Life } from '../peer-process.ts'
import type { Port } from './links.ts'
import type { SimNetwork } from './network.ts'

type Handler = (from: PeerId, hello: JoinHello, reply: Done<JoinWelcome>) => void

/** About the size of a hello, or of a welcome with its catalog. */
const HELLO_BYTES = 2_000

export class SimJoinListener implements JoinListener {
  readonly #network: SimNetwork
  readonly #port: Port
  readonly #life: Life
  #handler: Handler | undefined

  constructor(network: SimNetwork, port: Port, life: Life) {
    this.#network = network
    this.#port = port
    this.#life = life
  }

  open(handler: Handler, done: Done<void>): void {
    this.#handler ??= handler
    this.#life.clock.after(0, () => done(ok(undefined)))
  }

  close(): void {
    this.#handler = undefined
  }

  addresses(): string[] {
    const { site, index, peer } = this.#port
    return [`/ip4/10.${site.index & 255}.${index >> 8}.${index & 255}/tcp/4711/p2p/${peer}`]
  }

  /** Sends a new peer's join request to the join listener of `to`. A closed join listener does not answer. */
  knock(to: PeerId, hello: JoinHello, timeoutMs: number, done: Done<JoinWelcome>): void {
    const { clock } = this.#life
    let over = false
    const end: Done<JoinWelcome> = (outcome) => {
      if (over) return
      over = true
      timer.cancel()
      done(outcome)
    }
    const unreachable = (): void => end(failed({ code: 'PEER_UNREACHABLE', peer: to, afterMs: timeoutMs }))
    const timer = clock.after(timeoutMs, unreachable)
    const open = (there: { joinListener: SimJoinListener }): boolean =>
      there.joinListener.#handler !== undefined
    this.#network.dial({ port: this.#port, life: this.#life }, to, open, (connection, there) => {
      if (connection === undefined || there === undefined) return unreachable()
      connection.carry(connection.dialler, HELLO_BYTES, false, 'connections', () =>
        there.joinListener.#handler?.(this.#port.peer, hello, (outcome) =>
          connection.carry(connection.listener, HELLO_BYTES, false, 'connections', () => {
            connection.close()
            end(outcome)
          }),
        ),
      )
    })
  }
}
