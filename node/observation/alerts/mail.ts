/**
 * Hands alerts to a mail server by SMTP. Each recipient is a target of its own, so that a refused recipient causes no
 * repeated mail to the other recipients.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import { hostname } from 'node:os'
import { trustHostCertificates } from '../../../protocols/web/certificates.ts'
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { bareHost, unescaped } from '../../../protocols/web/proxies.ts'
import { describeError } from '../../../protocols/web/request.ts'
import { isLoopback } from '../../base/config/loopback.ts'
import { ANSWER_MS, NO_ANSWER, targetOf } from './sender.ts'
import { linesOf, shortened, titleOf } from './services.ts'
import type { AlertMessage, AlertTarget } from './target.ts'

/** The settings for one recipient. `server` is an smtp:// or smtps:// URL. An empty `from` selects the default sender. */
export type MailTerms = { readonly server: string; readonly from: string; readonly to: string }

export const mail = (terms: MailTerms): AlertTarget =>
  targetOf(`alerts.mailTo ${terms.to}`, (message) =>
    send(terms, message).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ETIMEDOUT' || error.name === 'AbortError') throw new Error(NO_ANSWER)
      const isAbsent = error.code === 'ECONNREFUSED' && terms.server === 'smtp://localhost'
      throw new Error(
        isAbsent ? 'this host runs no mail server: name one with alerts.mailServer' : describeError(error),
      )
    }),
  )

async function send({ from, server, to }: MailTerms, message: AlertMessage): Promise<void> {
  // Load the library late, because most peers send no mail.
  const { createTransport } = await import('nodemailer')
  const url = new URL(server)
  const secure = url.protocol === 'smtps:'
  const user = unescaped(url.username)
  const pass = unescaped(url.password)
  // STARTTLS is off by default on loopback, because a host's own mail server usually has a self-signed certificate.
  const isPlain =
    !secure && (url.searchParams.get('starttls') ?? (isLoopback(url.hostname) ? 'off' : '')) === 'off'
  if (!isPlain) trustHostCertificates(webSettings())
  const host = bareHost(url)
  // Connect here, because nodemailer would ask name servers before /etc/hosts, and skip an address family that only
  // loopback has.
  const connection = connect({ host, port: Number(url.port || (secure ? 465 : user === '' ? 25 : 587)) }).on(
    'error',
    () => {},
  )
  const sender = from || (user.includes('@') ? user : `godwit@${hostname()}`)
  const transport = createTransport({
    // With a host name that has no dot, nodemailer would greet as [127.0.0.1], which strict relays refuse.
    name: hostname().includes('.') ? hostname() : sender.replace(/.*@/, ''),
    host,
    connection,
    secure,
    ignoreTLS: isPlain,
    // A password crosses the network unencrypted only if the operator says so.
    requireTLS: !isPlain && (user !== '' || url.searchParams.get('starttls') === 'on'),
    ...(user !== '' && { auth: { user, pass } }),
    connectionTimeout: ANSWER_MS,
    greetingTimeout: ANSWER_MS,
    socketTimeout: ANSWER_MS,
  })
  try {
    await once(connection, 'connect', { signal: AbortSignal.timeout(ANSWER_MS) })
    await transport.sendMail({
      from: { name: 'Godwit', address: sender },
      to: { name: '', address: to },
      ...contentOf(message),
    })
  } finally {
    connection.destroy()
  }
}

function contentOf(message: AlertMessage): object {
  const lines = linesOf(message)
  const [first = '', ...others] = lines
  return {
    subject: `${titleOf(message)}: ${shortened(first)}${others.length > 0 ? `, and ${others.length} more` : ''}`,
    text: `${lines.join('\n')}\n`,
    date: new Date(message.at),
    // This header suppresses out-of-office replies (RFC 3834).
    headers: { 'Auto-Submitted': 'auto-generated' },
  }
}
