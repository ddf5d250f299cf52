/** Helpers for the unix sockets of QEMU and of the processes that serve base images. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Readable } from 'node:stream'

/** Connects to a unix socket. A later error appears only as the 'close' event. */
export async function connectTo(path: string): Promise<Socket> {
  const socket = connect(path).on('error', () => {})
  await once(socket, 'connect')
  return socket
}

export async function isListening(path: string): Promise<boolean> {
  const socket = await connectTo(path).catch(() => undefined)
  return socket?.destroy() !== undefined
}

/** Calls `receive` for each line. A line that is longer than `bytesMax` ends the stream with an error. */
export function readLines(stream: Readable, bytesMax: number, receive: (line: string) => void): void {
  let parts: Buffer[] = []
  let partsBytes = 0
  stream.on('data', (data: Buffer) => {
    let from = 0
    for (let at = data.indexOf(10); at >= 0 && !stream.destroyed; at = data.indexOf(10, from)) {
      const line = Buffer.concat([...parts, data.subarray(from, at)])
      parts = []
      partsBytes = 0
      from = at + 1
      receive(line.toString())
    }
    if (from < data.length) parts.push(data.subarray(from))
    partsBytes += data.length - from
    if (partsBytes > bytesMax) stream.destroy(new Error(`QEMU sent more than ${bytesMax} bytes in one line`))
  })
}
