/**
 * Sends and receives frames on a control connection that has switched from JSON lines to frames. Each frame follows its
 * length in four bytes.
 */
import type { Socket } from 'node:net'
import { FrameReader, packFrame } from '../../../protocols/libp2p/frames.ts'
import type { Channel } from '../../../protocols/transport.ts'

/**
 * The send backlog at which the connection is dropped. Each end sends at most GUEST_WINDOW_BYTES without an
 * acknowledgement, so such a backlog means that the other end does not read.
 */
const UNSENT_BYTES_MAX = 1024 * 1024

export type FrameSocket = {
  send(frame: Uint8Array): void
  /** Sends the buffered frames, then closes the connection. */
  close(): void
}

/** Wraps a socket to carry frames. `onClose` is called once, whichever end closes the connection. */
export function frameSocket(
  socket: Socket,
  onFrame: (frame: Uint8Array) => void,
  onClose: () => void,
): FrameSocket {
  const reader = new FrameReader(onFrame)
  socket.on('data', (bytes: Buffer) => {
    if (!reader.push(bytes)) socket.destroy()
  })
  socket.on('close', onClose)
  return {
    send(frame) {
      if (socket.destroyed || !socket.writable) return
      if (socket.writableLength > UNSENT_BYTES_MAX) return void socket.destroy()
      socket.write(packFrame(frame))
    },
    close: () => socket.destroySoon(),
  }
}

/** Relays frames between a client and the host of a guest, without parsing them. */
export function joinChannel(socket: Socket, channel: Channel): void {
  const client = frameSocket(
    socket,
    (frame) => {
      if (!channel.send(frame)) socket.pause()
    },
    () => channel.close(),
  )
  channel.onDrain(() => socket.resume())
  channel.onFrame((frame) => client.send(frame))
  channel.onClose(() => client.close())
}
