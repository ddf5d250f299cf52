/**
 * Serves a complete base file from the peer's process, after the process that wrote it (base-files.ts) has died. A
 * guest whose read waits for the socket cannot switch to the file: QEMU first waits for that read, and answers nothing
 * meanwhile.
 */
import { randomBytes } from 'node:crypto'
import { mkdir, open, rename } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { dirname } from 'node:path'
import { answerReads, type Base } from '../../../../../storage/files/bases/base-connection.ts'
import { readFully } from '../../../../../storage/files/system/bad-sectors.ts'

/**
 * Serves the file `base` over NBD at the socket `path`.
 * @returns The function that ends the server. It leaves the socket in place, because another server may have replaced
 * it.
 */
export async function serveBase(base: string, path: string): Promise<() => void> {
  const file = await open(base, 'r')
  const closeFile = (): void => void file.close().catch(() => {})
  try {
    const read = async (position: number, length: number): Promise<Uint8Array> => {
      const content = Buffer.alloc(length)
      await readFully(file, position, content)
      return content
    }
    const server = await serveReads({ path: base, bytes: (await file.stat()).size, read }, path)
    return () => {
      server.close()
      closeFile()
    }
  } catch (error) {
    closeFile()
    throw error
  }
}

export type ReadServer = {
  /** Accepts no more connections, and goes on serving those that are open. */
  stopListening(): void
  close(): void
}

/** Serves a disk over NBD at the socket `path`. A read that fails ends its connection. */
export async function serveReads(base: Omit<Base, 'failed'>, path: string): Promise<ReadServer> {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    answerReads(socket, { ...base, failed: () => void socket.destroy() })
    sockets.add(socket.unref())
    socket.on('close', () => sockets.delete(socket))
  })
  const close = (): void => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  try {
    // The temporary path is no longer than the final path, which may be at the length limit for Unix sockets.
    const own = path.slice(0, -8) + randomBytes(4).toString('hex')
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    await new Promise<void>((resolve, reject) => void server.on('error', reject).listen(own, resolve).unref())
    await rename(own, path)
    return { close, stopListening: () => void server.close() }
  } catch (error) {
    close()
    throw error
  }
}
