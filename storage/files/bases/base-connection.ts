/**
 * Serves a base to one NBD client. It is used by the process that writes the base, and by the peer when it serves the
 * complete file.
 */
import type { Socket } from 'node:net'
import { ParserInput } from '../../nbd/parser-input.ts'
import { errorReply, readReply, type ReadRequest, session } from '../../nbd/session.ts'

/** The size of the export is rounded up to whole sectors, because QEMU reads whole sectors. */
const SECTOR_BYTES = 512

export type Base = {
  readonly path: string
  readonly bytes: number
  /** Resolves with undefined if the data has not arrived at this host. The client then gets an error. */
  read(position: number, length: number): Promise<Uint8Array | undefined>
  /** Handles the error of a read. The client gets no reply to that read. */
  failed(error: unknown): void
}

/** Answers the NBD reads on a socket. A client that breaks the protocol is disconnected. */
export function answerReads(socket: Socket, base: Base): void {
  const answer = async ({ cookie, position, length }: ReadRequest): Promise<void> => {
    const content = await base.read(position, length)
    if (!socket.writable) return
    if (content === undefined) return void socket.write(errorReply(cookie))
    socket.write(readReply(cookie))
    socket.write(content)
  }
  const input = new ParserInput(
    session({
      at: base.path,
      bytes: Math.ceil(base.bytes / SECTOR_BYTES) * SECTOR_BYTES,
      send: (data) => void socket.write(data),
      read: (request) => void answer(request).catch((error: unknown) => base.failed(error)),
    }),
  )
  socket.on('data', (data) => {
    try {
      input.feed(data)
    } catch {
      socket.destroy()
    }
  })
  socket.on('error', () => {})
}
