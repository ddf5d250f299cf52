/**
 * The program that lab.test.ts runs inside a namespace: an echo server, and a client that measures the path to one. It
 * reads commands as lines, answers each with one line of JSON, and ends with its input.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { exit } from '../../protocols/exit.ts'

const ECHO = 4000
const SINK = 4001
const GROUP_PORT = 4002
const GROUP = '239.1.2.3'
const MIB = 1024 * 1024

let link: Socket
const group = createSocket({ type: 'udp4', reuseAddr: true })
const heard = once(group, 'message')

const VERBS: Record<string, (...args: string[]) => Promise<unknown>> = {
  async serve() {
    createServer((socket) => socket.on('error', () => {}).pipe(socket)).listen(ECHO)
    createServer(measure).listen(SINK)
    group.bind(GROUP_PORT, () => group.addMembership(GROUP))
    await once(group, 'listening')
  },
  /** The duration of the handshake in ms: one round trip. */
  async connect(address = '') {
    const begun = performance.now()
    link = connect(ECHO, address)
      .setNoDelay()
      .on('error', () => {})
    await once(link, 'connect')
    return performance.now() - begun
  },
  /** The round trip of a byte, in ms. */
  async echo() {
    const begun = performance.now()
    link.write('.')
    await once(link, 'data')
    return performance.now() - begun
  },
  /** Mbit/s between the first and the last byte, measured at the other end. */
  async send(address = '', mib = '') {
    const sink = connect({ port: SINK, host: address, allowHalfOpen: true })
    sink.end(Buffer.alloc(Number(mib) * MIB))
    const [answer] = (await once(sink, 'data')) as [Buffer]
    return Number(answer)
  },
  async shout(text = '') {
    group.send(text, GROUP_PORT, GROUP)
  },
  async hear() {
    const [message] = (await heard) as [Buffer]
    return String(message)
  },
}

function measure(socket: Socket): void {
  let begun = 0
  let bytes = 0
  socket.on('data', (data) => {
    if (bytes === 0) begun = performance.now()
    bytes += data.length
  })
  socket.on('end', () => socket.end(String((bytes * 8) / 1e3 / (performance.now() - begun))))
}

for await (const line of createInterface({ input: process.stdin })) {
  const [verb = '', ...args] = line.split(' ')
  const answer = await VERBS[verb]?.(...args)
  process.stdout.write(`${JSON.stringify(answer ?? null)}\n`)
}
exit(0)
