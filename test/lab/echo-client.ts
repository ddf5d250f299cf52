/**
 * `echo-client.ts ADDRESS PORT`: sends to an echo server 100 times a second, over one TCP connection and as datagrams. For each
 * line of its input it prints what has happened since the last one (echoes.ts). It exits when the connection ends.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Echoed } from './echoes.ts'

const EVERY_MS = 10
/** A datagram that is not back this long after TCP has caught up is lost. */
const LATE_MS = 500

const [host = '', port = ''] = process.argv.slice(2)
const tcp = connect({ host, port: Number(port), noDelay: true }).on('close', () => process.exit(1))
const udp = createSocket('udp4')
const missing = new Set<number>()
const seen = { sent: 0, echoed: 0, reported: 0, silenceMs: 0, lastMs: Infinity }

tcp.on('data', ({ length }) => {
  seen.echoed += length
  seen.silenceMs = Math.max(seen.silenceMs, performance.now() - seen.lastMs)
  seen.lastMs = performance.now()
})
udp.on('message', (bytes) => missing.delete(Number.parseInt(String(bytes))))
await once(tcp, 'connect')
setInterval(() => {
  missing.add(++seen.sent)
  tcp.write('.')
  udp.send(String(seen.sent), Number(port), host)
}, EVERY_MS)

for await (const _ of createInterface({ input: process.stdin })) {
  const upTo = seen.sent
  while (seen.echoed <= upTo) await once(tcp, 'data')
  await sleep(LATE_MS)
  const lost = [...missing].filter((number) => number <= upTo && missing.delete(number)).length
  const echoed: Echoed = { silenceMs: Math.round(seen.silenceMs), sent: upTo - seen.reported, lost }
  process.stdout.write(`${JSON.stringify(echoed)}\n`)
  Object.assign(seen, { reported: upTo, silenceMs: 0 })
}
process.exit()
