/**
 * Relays a TCP connection over a guest stream, and is used at both ends of the stream. Each direction has backpressure,
 * and can be closed separately.
 */
import type { GuestStream } from '../../../protocols/guest/stream.ts'
import { GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import type { GuestSocket } from '../guest-port.ts'

export type Splice = { data(bytes: Uint8Array): void; drained(): void; ended(): void }

/**
 * Connects a stream to an input and an output.
 * @returns The handlers to call for the stream's events.
 */
export function splice(
  stream: GuestStream,
  input: Pick<GuestSocket, 'on' | 'pause' | 'resume' | 'readableEnded'>,
  output: Pick<GuestSocket, 'write' | 'end' | 'writableLength'>,
): Splice {
  input.on('data', (bytes) => {
    if (!stream.write(bytes)) input.pause()
  })
  if (input.readableEnded) stream.end()
  else input.on('end', () => stream.end())
  input.resume()
  return {
    data(bytes) {
      // A backlog this large means that the other end ignores flow control.
      if (output.writableLength > 2 * GUEST_WINDOW_BYTES) return stream.close()
      output.write(Uint8Array.from(bytes), () => stream.used(bytes.length))
    },
    drained: () => void input.resume(),
    ended: () => void output.end(),
  }
}
