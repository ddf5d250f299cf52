/**
 * The request that each web service wants for an alert. Text from a mesh is data: it mentions no user, is not formatted, and
 * stays within the limit of the service.
 */
import { clean, jsonText } from '../../base/text.ts'
import type { Service } from '../../base/config/node-config.ts'
import type { AlertMessage } from './target.ts'

export type Post = {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/** Slack splits longer messages, and ntfy turns those over 4,096 bytes into files. Gotify has no limit, and the same readers. */
const TEXT_BYTES_MAX = 4_000
/** Discord refuses more than 2,000 characters. */
const DISCORD_BYTES_MAX = 2_000
/** The flag of a message without previews of links. */
const DISCORD_SUPPRESS_EMBEDS = 4

export const SERVICES = {
  webhook: (url, message) => json(url, message),
  slack: (url, message) => {
    const lines = [titleOf(message), ...linesOf(message)]
    // Mentions and links are written in angle brackets.
    const escaped = lines.map((line) =>
      line.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;'),
    )
    return json(url, {
      text: within(TEXT_BYTES_MAX, escaped),
      mrkdwn: false,
      unfurl_links: false,
      unfurl_media: false,
    })
  },
  discord: (url, message) => {
    const lines = [titleOf(message), ...linesOf(message)]
    const escaped = lines.map((line) =>
      line.replaceAll(/[\\*_~|`<>[\]#]|^\s*-/g, (mark) => `\\${mark.trim()}`),
    )
    const waiting = new URL(url)
    // Otherwise Discord answers before it has stored the message, and reports no failure.
    waiting.searchParams.set('wait', 'true')
    const content = within(DISCORD_BYTES_MAX, escaped)
    return json(waiting, { content, allowed_mentions: { parse: [] }, flags: DISCORD_SUPPRESS_EMBEDS })
  },
  ntfy: (url, message) => ({
    url,
    headers: {
      'content-type': 'text/plain; charset=utf-8',
      'x-title': titleOf(message),
      // A priority in the URL is the operator's choice, and a header would override it.
      ...(isFiring(message) &&
        !['priority', 'prio', 'p'].some((name) => url.searchParams.has(name)) && { 'x-priority': 'high' }),
    },
    body: within(TEXT_BYTES_MAX, linesOf(message)),
  }),
  gotify: (url, message) => {
    const endpoint = new URL(url)
    endpoint.pathname = url.pathname.replace(/(\/message)?\/?$/, '/message')
    return json(endpoint, {
      title: titleOf(message),
      message: within(TEXT_BYTES_MAX, linesOf(message)),
      // Its app for phones pops up from 8 on, and makes a sound from 4 on.
      priority: isFiring(message) ? 8 : 4,
      extras: { 'client::display': { contentType: 'text/plain' } },
    })
  },
} as const satisfies Record<Service, (url: URL, message: AlertMessage) => Post>

/** URLs by which `alerts.webhook` names a service with a format of its own. */
const KNOWN_URLS: readonly [url: RegExp, service: Service][] = [
  [/^hooks\.slack\.com\/services\//, 'slack'],
  [/^(\w+\.)?discord(app)?\.com\/api\/(v\d+\/)?webhooks\/\d+\/[^/]+\/?$/, 'discord'],
]

export const serviceAt = ({ hostname, pathname }: URL): Service =>
  KNOWN_URLS.find(([known]) => known.test(hostname + pathname))?.[1] ?? 'webhook'

/** A test from a host on which no peer runs has no site. */
export const senderOf = ({ peer, site }: Pick<AlertMessage, 'peer' | 'site'>): string =>
  site === '' ? peer : `${site}/${peer}`

/** Safe in a header. */
export const titleOf = (message: AlertMessage): string =>
  `godwit at ${senderOf(message)}`.replaceAll(/[^ -~]/g, '?')

export const linesOf = ({ text }: AlertMessage): string[] => text.split('\n').map(clean)

const isFiring = ({ alerts }: AlertMessage): boolean => alerts.some(({ state }) => state === 'firing')

const json = (url: URL, value: object): Post => ({
  url,
  headers: { 'content-type': 'application/json' },
  body: jsonText(value),
})

/** Room for the line that counts the omitted ones. */
const REST_BYTES = 64
/** Several times what an alert needs. */
const LINE_BYTES_MAX = 900

/** As many whole lines as fit, and the number of the others. */
function within(bytesMax: number, lines: readonly string[]): string {
  const cut = lines.map(shortened)
  let bytes = REST_BYTES
  const fitting = cut.filter((line) => (bytes += Buffer.byteLength(line) + 1) <= bytesMax)
  const rest = cut.length - fitting.length
  return [...fitting, ...(rest > 0 ? [`and ${rest} more: godwit status`] : [])].join('\n')
}

/** Cuts between two characters. */
export function shortened(line: string): string {
  const { read } = new TextEncoder().encodeInto(line, new Uint8Array(LINE_BYTES_MAX))
  return read === line.length ? line : `${line.slice(0, read)}...`
}
