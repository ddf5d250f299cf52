/**
 * Chooses the proxy for a URL by curl's rules. Node's own rules differ: Node knows neither `all_proxy` nor SOCKS, takes
 * no proxy without a scheme, and matches neither subdomains nor ranges in `no_proxy`. Unlike curl, this reads
 * `HTTP_PROXY` in upper case, too.
 */
import { BlockList, isIP } from 'node:net'
import type { WebSettings } from './host-settings.ts'

const SCHEMES = ['http', 'https', 'socks4', 'socks4a', 'socks5', 'socks5h'] as const

export type Proxy = {
  /** The environment variable that configures this proxy. */
  readonly variable: string
  readonly scheme: (typeof SCHEMES)[number]
  /** The proxy's host as it is written in a URL, so an IPv6 address has brackets. */
  readonly hostname: string
  readonly port: number
  /** The user name for the proxy, or an empty string if there is no login. */
  readonly user: string
  readonly password: string
}

/**
 * The error for an invalid proxy or CA variable of the host. The message never includes a proxy variable's value, which
 * may hold a password.
 */
export class SettingError extends Error {}

/**
 * Returns the proxy for a URL, or undefined to connect directly.
 * @throws SettingError
 */
export function proxyFor(url: URL, settings: WebSettings): Proxy | undefined {
  const find = (...names: string[]): string | undefined =>
    names.flatMap((name) => [name, name.toUpperCase()]).find((name) => (settings[name] ?? '').trim() !== '')
  const variable = find(`${url.protocol.slice(0, -1)}_proxy`, 'all_proxy')
  if (variable === undefined) return undefined
  const exceptions = (settings[find('no_proxy') ?? ''] ?? '').toLowerCase().split(/[\s,]+/)
  if (exceptions.some((exception) => matches(exception, url))) return undefined
  return parseProxy(variable, (settings[variable] ?? '').trim())
}

export const describeProxy = ({ hostname, port, variable }: Proxy): string =>
  `the proxy ${hostname}:${port} (${variable})`

/** Returns a host name or address in the form that sockets take, without the brackets of an IPv6 address. */
export const bareHost = ({ hostname }: { readonly hostname: string }): string =>
  hostname.replace(/^\[|\]$/g, '')

/** Decodes percent escapes. As in curl, a % that begins no escape stands for itself. */
export const unescaped = (text: string): string =>
  text.replaceAll(/(%[0-9a-f]{2})+/gi, (escapes) =>
    Buffer.from(escapes.replaceAll('%', ''), 'hex').toString(),
  )

/**
 * Returns whether a URL matches one entry of `no_proxy`. An entry is `*`, a domain with all its subdomains, an address
 * or a range, and may have a port.
 */
function matches(exception: string, url: URL): boolean {
  if (exception === '*') return true
  const [, hostname = exception, port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(exception) ?? []
  if (port !== undefined && port !== (url.port || (url.protocol === 'https:' ? '443' : '80'))) return false
  const host = bareHost(url).replace(/\.$/, '')
  if (isIP(host) !== 0) return isInRange(host, bareHost({ hostname }))
  const domain = hostname.replace(/^\*?\./, '').replace(/\.$/, '')
  return domain !== '' && (host === domain || host.endsWith(`.${domain}`))
}

function isInRange(address: string, range: string): boolean {
  const [family, all] = isIP(address) === 6 ? (['ipv6', 128] as const) : (['ipv4', 32] as const)
  const [first = '', bits = String(all)] = range.split('/')
  if (isIP(first) !== isIP(address) || !/^\d+$/.test(bits) || Number(bits) > all) return false
  const list = new BlockList()
  list.addSubnet(first, Number(bits), family)
  return list.check(address, family)
}

function parseProxy(variable: string, text: string): Proxy {
  const [, written = 'http', rest = text] = /^([a-z0-9]+):\/\/(.*)$/is.exec(text) ?? []
  const scheme = SCHEMES.find((each) => each === written.toLowerCase())
  // The made-up scheme keeps `URL` from dropping 80 and 443 as default ports.
  const url = URL.parse(`proxy://${rest}`)
  if (
    scheme === undefined ||
    url === null ||
    url.hostname === '' ||
    url.pathname.length > 1 ||
    url.search + url.hash !== ''
  )
    throw new SettingError(
      `${variable} must be [SCHEME://][USER:PASSWORD@]HOST[:PORT], with one of ${SCHEMES.join(', ')}; in a password write / # ? as %2F %23 %3F`,
    )
  const port = Number(url.port || (scheme === 'https' ? 443 : 1080))
  const user = unescaped(url.username)
  const password = unescaped(url.password)
  return { variable, scheme, hostname: url.hostname, port, user, password }
}
