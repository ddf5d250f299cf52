/** An in-process channel between two parts of this peer, with the same interface as a channel to another peer. */
import type { Clock } from '../../../protocols/clock.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { Channel } from '../../../protocols/transport.ts'

/** One direction of the channel. `early` holds the frames that arrived before a handler was set. */
type Pipe = {
  readonly early: Uint8Array[]
  onFrame?: (frame: Uint8Array) => void
  sent: number
  received: number
}

export function localChannels(peer: PeerId, clock: Pick<Clock, 'after'>): [Channel, Channel] {
  const closeHandlers: (() => void)[] = []
  let isClosed = false
  const ended = (): void => {
    isClosed = true
    for (const handler of closeHandlers.splice(0)) handler()
  }
  const deliver = (pipe: Pipe, frame: Uint8Array): void => {
    if (isClosed) return
    pipe.received += frame.length
    if (pipe.onFrame === undefined) pipe.early.push(frame)
    else pipe.onFrame(frame)
  }
  const channel = (incoming: Pipe, outgoing: Pipe): Channel => ({
    peer,
    send(head, payload = new Uint8Array(0)) {
      if (isClosed) return false
      const frame = new Uint8Array(Buffer.concat([head, payload]))
      outgoing.sent += frame.length
      clock.after(0, () => deliver(outgoing, frame))
      return true
    },
    onFrame(handler) {
      incoming.onFrame = handler
      for (const frame of incoming.early.splice(0)) handler(frame)
    },
    // This channel never fills up, because both ends do their own flow control with acknowledgements.
    onDrain: () => {},
    onClose: (handler) => void closeHandlers.push(handler),
    // Closing is deferred, so that the frames sent earlier are delivered first.
    close: () => void clock.after(0, ended),
    limit: () => {},
    sentBytes: () => outgoing.sent,
    receivedBytes: () => incoming.received,
    arrivingBytes: () => 0,
  })
  const newPipe = (): Pipe => ({ early: [], sent: 0, received: 0 })
  const there = newPipe()
  const back = newPipe()
  return [channel(back, there), channel(there, back)]
}
