/** Applies the verdicts of protocols/clones.ts at the end of each TLS handshake, before any protocol runs. */
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, MessageStream, MultiaddrConnection, PeerId } from '@libp2p/interface'
import { PING_PROTOCOL } from '@libp2p/ping'
import type { Clones, Newcomer } from '../clones.ts'
import type { Gate } from './gate.ts'
import { isRelayed } from './relay.ts'

/**
 * The time that the known machine gets to answer. It is short, because a peer that has restarted at a new address waits
 * this long. If a slow original is taken for ended, it gets its place back with its next connection.
 */
const ANSWER_MS = 2_000
/** The only data that a refused clone gets. No muxer's frame begins like it. */
const REFUSAL = Buffer.from('another machine has this identity')
/** The time that a clone gets to read the refusal, which is lost if the connection is reset first. */
const READ_MS = 500

export type Handshake = {
  readonly peer: PeerId
  readonly connection: MessageStream
  /** The encrypted stream on `connection`, from which nothing has been read yet. */
  readonly socket: Duplex
  /** The starts in the other end's certificate. Older releases show none, nor does a call to a successor. */
  readonly starts: readonly string[]
  readonly begunMs: number
}

export class CloneGuard {
  /** The ids of this peer's latest starts, the present one first. */
  readonly ownStarts: readonly string[]
  readonly #clones: Clones
  readonly #gate: Gate
  readonly #startOf = new WeakMap<MessageStream, string>()

  constructor(ownStarts: readonly string[], clones: Clones, gate: Gate) {
    this.ownStarts = ownStarts
    this.#clones = clones
    this.#gate = gate
  }

  /**
   * Resolves if the connection may be used. `connectionsTo` returns libp2p's connections with the peer.
   * @throws Error otherwise.
   */
  async admit(handshake: Handshake, connectionsTo: (peer: PeerId) => Connection[]): Promise<void> {
    const { begunMs, connection } = handshake
    const peer = handshake.peer.toString()
    const [start, ...earlier] = handshake.starts
    if (start === undefined || !this.#gate.admits(peer)) return
    const newcomer: Newcomer = { peer, starts: [start, ...earlier], address: addressOf(connection), begunMs }
    const known = this.#clones.currentStart(peer)
    const ofKnown = (): Connection[] =>
      connectionsTo(handshake.peer).filter((each) => known !== undefined && this.#startBelow(each) === known)
    let verdict = this.#clones.judge(newcomer, performance.now())
    if (verdict === 'ask') verdict = this.#decide(newcomer, known, await anyAnswers(ofKnown()))
    if (verdict === 'refuse') {
      handshake.socket.write(REFUSAL)
      await sleep(READ_MS)
      throw new Error('another machine has the same identity')
    }
    if (verdict === 'retry') throw new Error('the peer has connected from another process meanwhile')
    if (known !== start) for (const each of ofKnown()) each.abort(new Error('the peer has started again'))
    this.#startOf.set(connection, start)
  }

  /**
   * Notes whether the other end refuses this peer as a clone. Call it in the turn in which the socket gets its reader,
   * because listening makes the data flow.
   */
  watch(peer: PeerId, socket: Duplex): void {
    if (!this.#gate.admits(peer.toString())) return
    socket.once('data', (first: Buffer) =>
      this.#clones.heard(peer.toString(), REFUSAL.equals(first), performance.now()),
    )
  }

  #decide(
    newcomer: Newcomer,
    asked: string | undefined,
    hasAnswered: boolean,
  ): 'accept' | 'refuse' | 'retry' {
    const current = this.#clones.currentStart(newcomer.peer)
    // Another handshake may have been decided while this one waited.
    if (current !== asked) return current === newcomer.starts[0] ? 'accept' : 'retry'
    if (hasAnswered) this.#clones.answered(newcomer, performance.now())
    else this.#clones.restarted(newcomer, performance.now())
    return hasAnswered ? 'refuse' : 'accept'
  }

  /** libp2p 3 keeps the stream on which the handshake ran in `maConn`. */
  #startBelow(connection: Connection): string | undefined {
    return this.#startOf.get((connection as unknown as { maConn: MessageStream }).maConn)
  }
}

/** Whether the other end of any connection answers now. Opening a stream takes a round trip. */
function anyAnswers(connections: readonly Connection[]): Promise<boolean> {
  const options = { signal: AbortSignal.timeout(ANSWER_MS), runOnLimitedConnection: true }
  const asked = connections.map(async (connection) => {
    const stream = await connection.newStream(PING_PROTOCOL, options)
    stream.abort(new Error('the peer has answered'))
  })
  return Promise.any(asked).then(
    () => true,
    () => false,
  )
}

function addressOf(connection: MessageStream): string {
  const address = (connection as MultiaddrConnection).remoteAddr.toString()
  return isRelayed(address) ? '' : (address.split('/')[2] ?? '').slice(0, 256)
}
