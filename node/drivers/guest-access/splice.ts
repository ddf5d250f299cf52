/** Carries a TCP connection over a guest stream, at both of its ends. Each direction ends on its own, and waits for its reader. */
import type { GuestStream } from '../../../protocols/guest/stream.ts'
import { GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import type { GuestSocket } from '../guest-port.ts'

export type Splice = { data(bytes: Uint8Array): void; drained(): void; ended(): void }

/** @returns What to call for the events of the stream. */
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
      // The other end ignores the window.
      if (output.writableLength > 2 * GUEST_WINDOW_BYTES) return stream.close()
      output.write(Uint8Array.from(bytes), () => stream.used(bytes.length))
    },
    drained: () => void input.resume(),
    ended: () => void output.end(),
  }
}
