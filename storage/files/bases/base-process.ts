/**
 * A process that writes the base file of an image and serves the disk to guests meanwhile (base-writer.ts), over NBD on
 * a unix socket. Standard input has an `Order`, one line of JSON, and then the records of ../chunks/frame-places.ts.
 * After the last record the process no longer needs the peer. With `isAhead`, descriptor 3 has the records of the
 * chunks that may be written before the whole image has arrived.
 *
 * With `contentMap`, guests run on the image while it is downloaded. The records then come in any order, and the
 * process prints the index of each chunk that a guest has missed, one on a line. Without the peer it goes on serving
 * the chunks that it knows.
 *
 * The process ends
 *
 *   - when the file was deleted: no disk needs it
 *   - when the file is written, and no guest has been connected for LINGER_MS
 *   - with a message, when the peer ends before the last record of a complete image, or a frame is damaged; then the peer starts another process
 */
import { open, rename } from 'node:fs/promises'
import { createServer, Socket } from 'node:net'
import { failureOf } from '../../../protocols/errors.ts'
import { exit } from '../../../protocols/exit.ts'
import { answerReads } from './base-connection.ts'
import { type BaseOrder, BaseWriter } from './base-writer.ts'

export type Order = BaseOrder & { readonly socket: string; readonly isAhead?: boolean }

const CHECK_MS = 1_000
/**
 * How long this NBD server process stays after the image's base file is written and no guest is connected. It exceeds
 * the time from a guest's preparation to its first read.
 */
const LINGER_MS = 60_000

const sockets = new Set<Socket>()
let usedAtMs = performance.now()

/** Reports the error and exits, so that guests reconnect to the process that the peer starts next. */
function fail(error: unknown): never {
  process.stderr.write(`${JSON.stringify(failureOf(error))}\n`)
  exit(1)
}

async function* input(): AsyncGenerator<Buffer> {
  yield* process.stdin as AsyncIterable<Buffer>
}

async function readOrder(records: AsyncGenerator<Buffer>): Promise<{ order: Order; rest: Buffer }> {
  let text = Buffer.alloc(0)
  for (;;) {
    const { done, value } = await records.next()
    if (done === true) throw new Error('there is no order')
    text = Buffer.concat([text, value])
    const end = text.indexOf('\n')
    if (end !== -1)
      return { order: JSON.parse(text.toString('utf8', 0, end)) as Order, rest: text.subarray(end + 1) }
  }
}

async function* startingWith(first: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  yield first
  yield* rest
}

function serve(socket: Socket, writer: BaseWriter, { path, bytes }: Order): void {
  answerReads(socket, {
    path,
    bytes,
    read: (position, length) => writer.read(position, length),
    failed: fail,
  })
  sockets.add(socket)
  socket.on('close', () => {
    sockets.delete(socket)
    usedAtMs = performance.now()
  })
}

async function main(): Promise<void> {
  const records = input()
  const { order, rest } = await readOrder(records)
  const { partial, socket } = order
  // Errors are ignored, because the peer may have ended.
  const output = process.stdout.on('error', () => {})
  const missed = (index: number): void => void output.write(`${index}\n`)
  const writer = new BaseWriter(order, await open(partial, 'wx+', 0o600), missed)
  const server = createServer((each) => serve(each, writer, order))
  // The socket is bound under a temporary name and then renamed. So it replaces the socket of an earlier process, and
  // no earlier process removes it.
  const own = `${socket}.${process.pid}`
  await new Promise<void>((resolve) => server.listen(own, resolve))
  await rename(own, socket)
  setInterval(() => {
    const isUnused = writer.isWhole && sockets.size === 0 && performance.now() > usedAtMs + LINGER_MS
    void writer.isDeleted().then((isDeleted) => {
      if (isUnused || isDeleted) exit(0)
    }, fail)
  }, CHECK_MS)
  writer.learn(startingWith(rest, records)).catch(fail)
  await writer.write(order.isAhead === true ? new Socket({ fd: 3, writable: false }) : undefined)
  usedAtMs = performance.now()
}

main().catch(fail)
