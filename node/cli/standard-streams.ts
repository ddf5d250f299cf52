/**
 * Streams standard input to the peer, or the peer's data to standard output, over a unix socket of this command
 * (storage/files/import/pipe-frames.ts). The peer opens the socket by its path, so it must see the same folders as this
 * command.
 *
 * A peer on another machine names a socket of its own, and relays the data of a network connection to it
 * (node/endpoints/control/operators.ts).
 */
import { once } from 'node:events'
import { fstatSync } from 'node:fs'
import { chmod, mkdtemp, rm } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { framed, unframed } from '../../storage/files/import/pipe-frames.ts'
import { pipePath, withFile } from '../../storage/pipe-path.ts'
import { usage } from './failures.ts'
import type { Session } from './session.ts'
import { remoteOf } from './socket-path.ts'
import type { Parts } from '../../storage/files/import/byte-stream.ts'

/** Calls `run` with the path under which the peer reads this command's standard input. */
export function withInput(session: Session, run: (path: string) => Promise<number>): Promise<number> {
  const { bytes, parts } = session.io.input ?? standardInput(session)
  return withSocket(session, sending(parts), (path) => run(withFile(path, { bytes })))
}

function standardInput({ io }: Session): { bytes: number; parts: Parts } {
  if (io.stdinTty) usage('standard input is a terminal: godwit image import NAME - < FILE')
  const input = fstatSync(0)
  return { bytes: input.isFile() ? input.size : 0, parts: process.stdin }
}

/** Calls `run` with the path under which the peer writes to this command's standard output. */
export function withOutput(session: Session, run: (path: string) => Promise<number>): Promise<number> {
  if (session.io.stdoutTty) usage('standard output is a terminal: godwit image export IMAGE - > FILE')
  session.io.keepPrivate?.('out')
  const receive = async (socket: Socket): Promise<void> => {
    for await (const part of unframed(socket, new Error('the peer has stopped')))
      if (!process.stdout.write(part)) await once(process.stdout, 'drain')
  }
  return withSocket(session, receive, run)
}

export const sending = (parts: Parts) => (socket: Socket) => pipeline(Readable.from(framed(parts)), socket)

/** Calls `run` with the path under which the peer reaches `serve`. */
export async function withSocket(
  session: Session,
  serve: (socket: Socket) => Promise<void>,
  run: (path: string) => Promise<number>,
): Promise<number> {
  const remote = await remoteOf(session.io)
  if (remote !== undefined) {
    const { path, socket } = await remote.openFile()
    const served = serve(socket).catch(() => void socket.destroy())
    try {
      const exit = await run(path)
      if (exit === 0) await served
      return exit
    } finally {
      socket.destroy()
    }
  }
  // Other users may enter the folder but not list it. The peer may run as another user, and is told the socket's random
  // name.
  const folder = await mkdtemp(join(tmpdir(), 'godwit-'))
  const path = join(folder, crypto.randomUUID())
  const served = Promise.withResolvers<void>()
  const server = createServer((socket) => {
    server.close()
    // A stream error is dropped here, because the job reports why it has failed.
    served.resolve(serve(socket).catch(() => void socket.destroy()))
  })
  try {
    server.listen(path)
    await once(server, 'listening')
    await chmod(path, 0o666)
    await chmod(folder, 0o711)
    const exit = await run(pipePath(path))
    // A short job may be done before this process has accepted its connection.
    if (exit === 0 || !server.listening) await served.promise
    return exit
  } finally {
    server.close()
    await rm(folder, { recursive: true, force: true })
  }
}
