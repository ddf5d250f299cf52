/** Frames on the control socket, once a connection has become one of frames: four bytes of length, then the frame. */
import type { Socket } from 'node:net'
import { FrameReader, packFrame } from '../../../protocols/libp2p/frames.ts'
import type { Channel } from '../../../protocols/transport.ts'

/** Both ends send no more than GUEST_WINDOW_BYTES without an acknowledgement, so one that has this much unsent does not read. */
const UNSENT_BYTES_MAX = 1024 * 1024

export type FrameSocket = {
  send(frame: Uint8Array): void
  /** Sends what is written, then closes. */
  close(): void
}

/** `onClose` is called once, whichever end closed the connection. */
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

/** Passes frames on between a client and the host of a guest, unread. */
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
