/**
 * Posts alerts to a web service (services.ts), and calls the URLs of monitors. The whole URL is a secret, so no failure contains any part of the URL or
 * of an answer.
 */
import type { IncomingMessage } from 'node:http'
import { refuse } from '../../../protocols/outcome.ts'
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { bareHost, describeProxy, proxyFor, unescaped } from '../../../protocols/web/proxies.ts'
import { describeError, request } from '../../../protocols/web/request.ts'
import type { Service } from '../../base/config/node-config.ts'
import { clean } from '../../base/text.ts'
import { ANSWER_MS, NO_ANSWER, targetOf } from './sender.ts'
import { type Post, serviceAt, SERVICES } from './services.ts'
import type { AlertTarget } from './target.ts'

/** The meanings of HTTP statuses at the web services to which alerts can be posted. */
const STATUSES: Readonly<Record<number, string>> = {
  401: 'it refuses the token or the login',
  403: 'it refuses the token or the login',
  404: 'it does not know this URL',
  429: 'it takes no more messages for now',
}

export const webhook = (text: string, key: Service = 'webhook'): AlertTarget =>
  targetOf(`alerts.${key}`, async (message) => {
    const url = new URL(text)
    const service = key === 'webhook' ? serviceAt(url) : key
    const why = await whyNotTaken(SERVICES[service](url, message), service)
    if (why !== undefined) throw new Error(why)
  })

/** Requests a URL with GET, as Healthchecks and Uptime Kuma expect. */
export async function callUrl(text: string): Promise<void> {
  const why = await whyNotTaken({ url: new URL(text), headers: {} }, 'webhook')
  if (why !== undefined)
    refuse({ code: 'IO', path: 'the URL of --ping', why: clean(why).replaceAll('\n', ' ') })
}

/** A request without a body is a GET. */
type Sent = Omit<Post, 'body'> & Partial<Pick<Post, 'body'>>

function whyNotTaken(sent: Sent, service: Service): Promise<string | undefined> {
  const signal = AbortSignal.timeout(ANSWER_MS)
  return post(sent, signal)
    .then((answer) => refusalIn(answer, service, sent.url))
    .catch((error: unknown) => (signal.aborted ? NO_ANSWER : withoutHost(describeError(error), sent.url)))
}

/** Sends the request. A redirect is not followed, because the operator has not configured its address. */
function post({ body, headers, url }: Sent, signal: AbortSignal): Promise<IncomingMessage> {
  const login = `${unescaped(url.username)}:${unescaped(url.password)}`
  const authorization =
    login === ':' ? {} : { authorization: `Basic ${Buffer.from(login).toString('base64')}` }
  const target = Object.assign(new URL(url), { username: '', password: '' })
  const all = { 'user-agent': 'godwit', ...headers, ...authorization }
  return request(target, {
    settings: webSettings(),
    headers: all,
    ...(body !== undefined && { body }),
    signal,
  })
}

async function refusalIn(answer: IncomingMessage, service: Service, url: URL): Promise<string | undefined> {
  const { statusCode: status = 0 } = answer
  try {
    if (status < 200 || status > 299) return describeStatus(status, url)
    if (service === 'webhook') return undefined
    // A login page or a wrong path also answers 200, so an HTML answer counts as a failure.
    for await (const part of answer)
      return String(part).trimStart().startsWith('<')
        ? `it answered with a web page, not as ${service} does`
        : undefined
    return undefined
  } finally {
    answer.destroy()
  }
}

function describeStatus(status: number, url: URL): string {
  // Without TLS, a proxy's answer looks like the server's, so the message names both.
  const proxy = url.protocol === 'http:' ? proxyFor(url, webSettings()) : undefined
  if (proxy !== undefined) return `it, or ${describeProxy(proxy)}, answered with status ${status}`
  return [`it answered with status ${status}`, STATUSES[status] ?? []].flat().join(': ')
}

/** Redacts the URL's host in an error text. Keeps the name of a proxy, which may be on the same host. */
const withoutHost = (text: string, url: URL): string =>
  text
    .split(/(the proxy \S+)/)
    .map((part, at) => (at % 2 === 0 ? part.replaceAll(bareHost(url), '[its host]') : part))
    .join('')
