/**
 * Builds the HTTP request that each web service expects for an alert. Text from a mesh is treated as data: it cannot
 * mention a user, is not formatted, and stays within the size limit of the service.
 */
import { clean, jsonText } from '../../base/text.ts'
import type { Service } from '../../base/config/node-config.ts'
import type { AlertMessage } from './target.ts'

export type Post = {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/**
 * The size limit of a message. Slack splits longer messages, and ntfy turns messages over 4,096 bytes into files.
 * Gotify has no limit, but the same people read it.
 */
const TEXT_BYTES_MAX = 4_000
/** Discord refuses more than 2,000 characters. */
const DISCORD_BYTES_MAX = 2_000
/** Discord's message flag that turns off link previews. */
const DISCORD_SUPPRESS_EMBEDS = 4

export const SERVICES = {
  webhook: (url, message) => json(url, message),
  slack: (url, message) => {
    const lines = [titleOf(message), ...linesOf(message)]
    // Escape angle brackets, because Slack uses them for mentions and links.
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
    // Without `wait`, Discord answers before it has stored the message, and reports no failure.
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
      // Gotify's phone app shows a pop-up from priority 8, and makes a sound from priority 4.
      priority: isFiring(message) ? 8 : 4,
      extras: { 'client::display': { contentType: 'text/plain' } },
    })
  },
} as const satisfies Record<Service, (url: URL, message: AlertMessage) => Post>

/** The URL patterns that reveal that `alerts.webhook` points at a service with a format of its own. */
const KNOWN_URLS: readonly [url: RegExp, service: Service][] = [
  [/^hooks\.slack\.com\/services\//, 'slack'],
  [/^(\w+\.)?discord(app)?\.com\/api\/(v\d+\/)?webhooks\/\d+\/[^/]+\/?$/, 'discord'],
]

export const serviceAt = ({ hostname, pathname }: URL): Service =>
  KNOWN_URLS.find(([known]) => known.test(hostname + pathname))?.[1] ?? 'webhook'

/** Returns the sender as `site/peer`. A test alert from a host on which no peer runs has no site. */
export const senderOf = ({ peer, site }: Pick<AlertMessage, 'peer' | 'site'>): string =>
  site === '' ? peer : `${site}/${peer}`

/** Returns the message's title in printable ASCII, so that it is safe in a header. */
export const titleOf = (message: AlertMessage): string =>
  `godwit at ${senderOf(message)}`.replaceAll(/[^ -~]/g, '?')

export const linesOf = ({ text }: AlertMessage): string[] => text.split('\n').map(clean)

const isFiring = ({ alerts }: AlertMessage): boolean => alerts.some(({ state }) => state === 'firing')

const json = (url: URL, value: object): Post => ({
  url,
  headers: { 'content-type': 'application/json' },
  body: jsonText(value),
})

/** The bytes reserved for the last line, which counts the omitted lines. */
const REST_BYTES = 64
/** The size limit of one line, several times what an alert needs. */
const LINE_BYTES_MAX = 900

/** Joins as many whole lines as fit in `bytesMax`, and appends the number of omitted lines. */
function within(bytesMax: number, lines: readonly string[]): string {
  const cut = lines.map(shortened)
  let bytes = REST_BYTES
  const fitting = cut.filter((line) => (bytes += Buffer.byteLength(line) + 1) <= bytesMax)
  const rest = cut.length - fitting.length
  return [...fitting, ...(rest > 0 ? [`and ${rest} more: godwit status`] : [])].join('\n')
}

/** Shortens a line to LINE_BYTES_MAX without splitting a character. */
export function shortened(line: string): string {
  const { read } = new TextEncoder().encodeInto(line, new Uint8Array(LINE_BYTES_MAX))
  return read === line.length ? line : `${line.slice(0, read)}...`
}
