/** Receives a file from the console's page as the standard input of a command. Only a few frames are in memory at once. */
import { on } from 'node:events'
import type { WebSocket } from 'ws'
import type { Io } from '../cli/invocation.ts'
import { UPLOAD } from './model/messages.ts'

/** @param onRead Called with the bytes read so far. The page waits for this count before it sends more. */
export function uploadFrom(
  socket: WebSocket,
  bytes: number,
  onRead: (bytes: number) => void,
): NonNullable<Io['input']> {
  // Listening begins at once, because the first frames arrive before the command reads. The socket of a page that
  // sends too far ahead is paused.
  const frames = on(socket, 'message', { close: ['close'], highWaterMark: 2 * UPLOAD.framesAhead })
  async function* parts(): AsyncGenerator<Buffer> {
    if (bytes === 0) return
    let read = 0
    for await (const [frame, isBinary] of frames as AsyncIterable<[Buffer, boolean]>) {
      if (!isBinary) continue
      read += frame.length
      if (read > bytes) break
      yield frame
      onRead(read)
      if (read === bytes) return
    }
    throw new Error(`the upload had ${read} bytes instead of ${bytes}`)
  }
  return { bytes, parts: parts() }
}
