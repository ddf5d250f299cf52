/**
 * Sends pulses, the reports for rate control (rate/messages.ts), to peers with which bulk data is exchanged, over a
 * socket of their own: a message on a libp2p stream costs both ends three times the CPU. The peer with the lower id
 * opens the socket. Until it is open, and where it cannot be opened, pulses go over a stream.
 */
import type { PeerId } from '../ids.ts'
import { PULSE } from '../rate/messages.ts'
import type { Channel, Transport } from '../transport.ts'

type Options = {
  readonly transport: Pick<Transport, 'self' | 'send' | 'serve'>
  /** Opens a socket for pulses (the reports for rate control), or resolves to undefined if that is not possible. */
  readonly openSocket: (peer: PeerId) => Promise<Channel | undefined>
  readonly onPulse: (from: PeerId, frame: Uint8Array) => void
}
type Socket = { channel?: Channel; isFull: boolean }

export class Pulses {
  readonly #options: Options
  /**
   * The socket to each peer for pulses, the reports for rate control. An entry without a channel is still being opened,
   * or could not be opened.
   */
  readonly #sockets = new Map<PeerId, Socket>()

  constructor(options: Options) {
    this.#options = options
    options.transport.serve(PULSE, {
      frame: (from, frame) => options.onPulse(from, frame),
      channel: (from, channel) => this.#use(from, channel),
    })
  }

  send(peer: PeerId, frame: Uint8Array): void {
    const socket = this.#sockets.get(peer)
    if (socket?.channel === undefined) {
      if (socket === undefined && this.#opens(peer)) void this.#open(peer)
      this.#options.transport.send(peer, PULSE, frame, { dial: false })
    } else if (!socket.isFull) socket.isFull = !socket.channel.send(frame)
    // A pulse (a report for rate control) is dropped if its socket is full. The kernel has not accepted the previous
    // pulse yet, so this pulse would be sent too late.
  }

  /**
   * Closes the rate-control sockets that this peer opened, when no bulk data (chunks or guest memory) is exchanged any
   * more. The other end may not know that yet.
   */
  closeOwn(): void {
    for (const peer of this.#sockets.keys()) if (this.#opens(peer)) this.forget(peer)
  }

  forget(peer: PeerId): void {
    this.#sockets.get(peer)?.channel?.close()
    this.#sockets.delete(peer)
  }

  #opens(peer: PeerId): boolean {
    return this.#options.transport.self < peer
  }

  async #open(peer: PeerId): Promise<void> {
    const opening: Socket = { isFull: false }
    this.#sockets.set(peer, opening)
    const channel = await this.#options.openSocket(peer)
    if (channel === undefined) return
    if (this.#sockets.get(peer) === opening) this.#use(peer, channel)
    else channel.close()
  }

  #use(peer: PeerId, channel: Channel): void {
    const socket: Socket = { channel, isFull: false }
    this.forget(peer)
    this.#sockets.set(peer, socket)
    channel.onFrame((frame) => this.#options.onPulse(peer, frame))
    channel.onDrain(() => (socket.isFull = false))
    channel.onClose(() => {
      if (this.#sockets.get(peer) === socket) this.#sockets.delete(peer)
    })
  }
}
