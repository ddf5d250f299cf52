/** Handles the Unix sockets through which QEMU writes a guest's memory at its source, and reads it at its destination. */
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { free } from '../../../../protocols/buffers.ts'
import { qemuFailure } from '../../common/failures.ts'
import { connectTo } from '../../common/sockets.ts'

export type OutgoingMemory = {
  /** Resolves when QEMU has closed its end and `take` has consumed every piece. Rejects with the first error of `take`. */
  readonly ended: Promise<void>
  /** Resolves when `take` has consumed everything that QEMU has written so far. */
  drained(): Promise<void>
  close(): Promise<void>
}

/** The number of event loop turns within which Node reads any data that is pending on a socket. */
const TURNS = 3

/**
 * Listens at `path` and passes QEMU's migration stream to `take`. Reading pauses until `take` resolves, and the piece
 * is then freed.
 */
export async function serveMemory(
  path: string,
  take: (piece: Uint8Array) => Promise<void>,
): Promise<OutgoingMemory> {
  const ended = Promise.withResolvers<void>()
  const server = createServer((socket) => {
    // The server stops listening, because QEMU connects only once for each migration.
    server.close()
    socket.on('data', (piece) => {
      socket.pause()
      pieces++
      taken = take(piece).then(() => {
        free(piece)
        socket.resume()
      }, ended.reject)
    })
    socket.on('end', () => void taken.then(ended.resolve))
    // Socket errors are ignored, because QEMU reports why its migration has failed.
    socket.on('error', () => {})
    closing.push(() => socket.destroy())
  })
  const closing: (() => unknown)[] = [() => server.close()]
  let pieces = 0
  let taken: Promise<void> = Promise.resolve()
  ended.promise.catch(() => {})
  await rm(path, { force: true })
  // The socket is world-writable, because QEMU may run as another user. The folder's permissions keep all other users
  // out.
  await once(server.listen({ path, writableAll: true }), 'listening')
  return {
    ended: ended.promise,
    async drained() {
      for (let before = -1; before !== pieces;) {
        before = pieces
        await taken
        for (let turn = 0; turn < TURNS; turn++) await setImmediate()
      }
    },
    async close() {
      for (const close of closing) close()
      await rm(path, { force: true })
    },
  }
}

export type IncomingMemory = {
  /** Writes a piece to QEMU and frees it. Resolves when QEMU can accept more. */
  write(piece: Uint8Array): Promise<void>
  end(): void
  close(): void
}

/**
 * Connects to a QEMU that waits for a guest's memory at `path`.
 * @param vm The name of the guest, for error messages.
 */
export async function connectMemory(path: string, vm: string): Promise<IncomingMemory> {
  const socket = await connectTo(path)
  const closed = new Promise<void>((resolve) => void socket.once('close', () => resolve()))
  return {
    async write(piece) {
      if (!socket.destroyed && socket.write(piece, () => free(piece))) return
      const drained = new Promise<void>((resolve) => void socket.once('drain', () => resolve()))
      if (!socket.destroyed) await Promise.race([drained, closed])
      if (socket.destroyed) throw qemuFailure(vm, 'QEMU does not accept the memory of the guest')
    },
    end: () => void socket.end(),
    close: () => void socket.destroy(),
  }
}
