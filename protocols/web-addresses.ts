/**
 * The addresses at which a peer accepts connections over HTTPS, for sites whose firewall allows nothing else. They are
 * libp2p's multiaddrs for WebSockets over TLS, such as `/dns/office.example.com/tcp/443/tls/ws`.
 */
import { ADDRESSES_MAX } from './join/messages.ts'

const WEB_ADDRESS = /^\/(?:ip|dns)[46]?\/([^/]+)\/tcp\/(\d+)\/tls\/ws(?:\/p2p\/\w+)?$/

/** The URL path that a reverse proxy must pass on. */
export const WEB_PREFIX = '/godwit/'
/** The URL path of each listener. These are no ids of libp2p protocols. */
export const WEB_PATHS = { peer: `${WEB_PREFIX}peer`, join: `${WEB_PREFIX}join` } as const
export type WebPath = (typeof WEB_PATHS)[keyof typeof WEB_PATHS]

export const isWebAddress = (address: string): boolean => WEB_ADDRESS.test(address)

/** Returns `https://office.example.com` for a web address, with the port unless it is 443. */
export function originOf(address: string): string {
  const [, host = '', port = ''] = WEB_ADDRESS.exec(address) ?? []
  return `https://${host.includes(':') ? `[${host}]` : host}${port === '443' ? '' : `:${port}`}`
}

/**
 * Adds a peer's web address to its other addresses. It comes late, because a direct connection is better, but among the
 * first ADDRESSES_MAX, because tokens and the answer to a join hold no more.
 */
export const withWebAddress = (
  addresses: readonly string[],
  web: string | undefined,
  peer: string,
): string[] =>
  web === undefined ? [...addresses] : addresses.toSpliced(ADDRESSES_MAX - 1, 0, `${web}/p2p/${peer}`)
