/** Writes one syslog record for each alert: to a socket of this host, or to a server in the format of RFC 5424. */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { connect, isIP } from 'node:net'
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { trustHostCertificates } from '../../../protocols/web/certificates.ts'
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { bareHost } from '../../../protocols/web/proxies.ts'
import { describeError } from '../../../protocols/web/request.ts'
import { clean } from '../../base/text.ts'
import { runProgram } from '../../base/program.ts'
import { ANSWER_MS, NO_ANSWER, targetOf } from './sender.ts'
import { shortened } from './services.ts'
import type { AlertMessage, AlertTarget } from './target.ts'

const NAME = 'alerts.syslog'
/** The facility `daemon`, with the severities `warning` and `notice`. */
const PRIORITIES = { firing: 3 * 8 + 4, resolved: 3 * 8 + 5 }
/** The time to wait for a host to report that nothing listens on the UDP port: one round trip to another site. */
const REFUSAL_MS = 500

/** @param where The path of a socket, or a URL: udp://, tcp:// or tls://. */
export function syslog(where: string): AlertTarget {
  if (where.startsWith('/')) return targetOf(NAME, (message) => toSocket(where, message))
  const url = new URL(where)
  const isUdp = url.protocol === 'udp:'
  const target = targetOf(NAME, (message) =>
    (isUdp ? inDatagrams : inStream)(url, recordsOf(message)).catch((error: Error) => {
      throw new Error(error.name === 'AbortError' ? NO_ANSWER : describeError(error))
    }),
  )
  return isUdp
    ? {
        ...target,
        whyUnconfirmed: 'it was sent, and UDP confirms nothing: look at the server, or use tcp://',
      }
    : target
}

const entriesOf = ({ alerts }: AlertMessage): { priority: number; rule: string; text: string }[] =>
  alerts.map(({ rule, state, text }) => ({
    priority: PRIORITIES[state],
    rule,
    text: shortened(`${state === 'resolved' ? 'resolved: ' : ''}${clean(text).replaceAll('\n', ' ')}`),
  }))

function recordsOf(message: AlertMessage): string[] {
  const host = hostname().replaceAll(/[^!-~]/g, '') || '-'
  return entriesOf(message).map(
    ({ priority, rule, text }) => `<${priority}>1 ${message.at} ${host} godwit - ${rule} - ${text}`,
  )
}

/** Writes the alerts to a local socket through `logger` of util-linux, because Node has no Unix datagram sockets. */
async function toSocket(path: string, message: AlertMessage): Promise<void> {
  const lines = entriesOf(message).map(({ priority, text }) => `<${priority}>${text}\n`)
  const argv = ['logger', '--socket', path, '--socket-errors=on', '--tag', 'godwit', '--prio-prefix']
  await runProgram(argv, { input: lines.join('') }).catch((error: Error) => {
    const isStarted = error.cause === undefined
    if (!isStarted) throw new Error(`${error.message}: apt-get install bsdutils`)
    throw new Error(
      existsSync(path) ? `no syslog takes messages on ${path}` : `the socket ${path} does not exist`,
    )
  })
}

async function inDatagrams(url: URL, records: readonly string[]): Promise<void> {
  const { address, family } = await lookup(bareHost(url))
  const socket = createSocket(family === 6 ? 'udp6' : 'udp4')
  const refused = new Promise<never>((_, reject) => socket.on('error', reject))
  const send = async (): Promise<void> => {
    socket.connect(Number(url.port || 514), address)
    await once(socket, 'connect')
    for (const record of records)
      await new Promise<void>((resolve, reject) =>
        socket.send(record, (error) => (error ? reject(error) : resolve())),
      )
    await sleep(REFUSAL_MS)
  }
  await Promise.race([refused, send()]).finally(() => socket.close())
}

/**
 * Sends the records over TCP or TLS, and waits for the server to close. Syslog has no acknowledgement, but a server
 * closes its end cleanly only once it has read everything.
 */
async function inStream(url: URL, records: readonly string[]): Promise<void> {
  const isTls = url.protocol === 'tls:'
  const host = bareHost(url)
  const port = Number(url.port || (isTls ? 6514 : 514))
  if (isTls) trustHostCertificates(webSettings())
  const socket = isTls
    ? connectTls({ host, port, ...(isIP(host) === 0 && { servername: host }) })
    : connect({ host, port })
  // Over TLS, RFC 5425 demands a length before each record. Over TCP, all servers accept lines, and only some accept
  // lengths (RFC 6587).
  socket.end(
    records.map((record) => (isTls ? `${Buffer.byteLength(record)} ${record}` : `${record}\n`)).join(''),
  )
  let isAnswered = false
  socket.on('data', () => (isAnswered = true))
  await once(socket, 'close', { signal: AbortSignal.timeout(ANSWER_MS) }).finally(() => socket.destroy())
  if (isAnswered) throw new Error('it answered, which a syslog server never does: is the port right?')
}
