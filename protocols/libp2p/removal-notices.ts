/**
 * Tells removed peers of their removal (protocols/removal/messages.ts). The gate lets such a peer connect now and then; it
 * gets this one frame, and the connection is closed.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection } from '@libp2p/interface'
import type { PeerId } from '../ids.ts'
import { REMOVAL_NOTICE_MS } from '../limits.ts'
import { FRAME } from './connections.ts'
import { packFrame } from './frames.ts'
import type { Gate } from './gate.ts'
import { sendOn } from './message-stream.ts'

/** How long the connection stays open for a removed peer to read the notice of its removal. */
const READ_MS = 500

export class RemovalNotices {
  readonly #gate: Gate
  readonly #log: (line: string) => void
  #protocol = ''
  #frames: ReadonlyMap<PeerId, Uint8Array> = new Map()

  constructor(gate: Gate, log: (line: string) => void) {
    this.#gate = gate
    this.#log = log
  }

  /** Replaces the list of removed peers, and the frame that tells each of them of its removal. */
  set(protocol: string, frames: ReadonlyMap<PeerId, Uint8Array>): void {
    this.#protocol = protocol
    this.#frames = frames
    this.#gate.part(frames.keys())
  }

  /** Sends the notice of removal if a new connection is from a removed peer. Call it with each new connection. */
  greet(connection: Connection): void {
    const peer = connection.remotePeer.toString()
    const frame = this.#frames.get(peer)
    if (frame === undefined || !this.#gate.owesNotice(peer)) return
    this.#gate.notice(peer)
    this.#log(`${peer}: told that it was removed`)
    this.#send(connection, frame).catch((error: Error) => connection.abort(error))
  }

  async #send(connection: Connection, frame: Uint8Array): Promise<void> {
    const signal = AbortSignal.timeout(REMOVAL_NOTICE_MS)
    const stream = await connection.newStream(this.#protocol + FRAME, {
      signal,
      runOnLimitedConnection: true,
    })
    sendOn(stream, packFrame(frame))
    await stream.close({ signal })
    // The removed peer gets time to read the notice, because a frame that is not read when the connection closes is
    // lost.
    await sleep(READ_MS)
    await connection.close({ signal })
  }
}
