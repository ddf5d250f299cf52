/**
 * Decides which web servers may be requested. The operator chose the first address, but anyone may have chosen the
 * target of a redirect. The rules below check each hop, with all addresses of its host name.
 */
import { BlockList, isIPv6 } from 'node:net'

/**
 * One request in a chain of redirects. `addresses` is empty for a host name that only a proxy resolves, and such a host
 * counts as public.
 */
export type Hop = { readonly url: URL; readonly addresses: readonly string[] }

/** Networks that are not public, from the widest to the narrowest. */
const NETWORKS: readonly [what: string, ranges: readonly string[]][] = [
  ['a private network', ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', 'fc00::/7']],
  // Clouds serve a host's credentials at link-local addresses.
  ['its own link', ['169.254.0.0/16', 'fe80::/10']],
  ['this host', ['0.0.0.0/8', '127.0.0.0/8', '::/127']],
]

/**
 * Returns why a request to the web server `to` is refused after a redirect from `from`. `from` is undefined for the
 * address that the operator named.
 */
type Rule = (from: Hop | undefined, to: Hop, isVerified: boolean) => string | undefined
const RULES: readonly Rule[] = [
  (_, { url }) =>
    /^https?:$/.test(url.protocol) ? undefined : `it redirects to ${url.protocol}, not to a web server`,
  (from, { url }, isVerified) =>
    from?.url.protocol === 'https:' && url.protocol !== 'https:' && !isVerified
      ? 'it redirects to a server without TLS'
      : undefined,
  (_, { url }) =>
    url.username + url.password === ''
      ? undefined
      : 'logins in addresses are not used: everybody on this host could read them',
  (from, to) => {
    if (from === undefined) return undefined
    const narrowest = Math.max(...networksOf(to))
    if (narrowest <= Math.min(...networksOf(from))) return undefined
    const [what = ''] = NETWORKS[narrowest - 1] ?? []
    return `it redirects into ${what}, to ${to.url.host}; name that address itself if it is meant`
  },
]

/**
 * Returns the reason for refusing a request to `to`, or undefined if the request is allowed.
 * @param isVerified Whether the caller verifies the answer against a checksum, so that it needs no TLS.
 */
export function refusalOf(from: Hop | undefined, to: Hop, isVerified = false): string | undefined {
  for (const rule of RULES) {
    const why = rule(from, to, isVerified)
    if (why !== undefined) return why
  }
  return undefined
}

/** Returns whether a request would go to this host's loopback or to a link-local address, which other machines cannot reach. */
export const isLocal = (hop: Hop): boolean => Math.max(...networksOf(hop)) > 1

const LISTS = NETWORKS.map(([, ranges]) => {
  const list = new BlockList()
  for (const range of ranges) {
    const [address = '', bits] = range.split('/')
    list.addSubnet(address, Number(bits), familyOf(address))
  }
  return list
})

const networksOf = ({ addresses }: Hop): number[] => (addresses.length === 0 ? [0] : addresses.map(networkOf))

/** Returns the row of NETWORKS that contains the address, counted from 1, or 0 for a public address. */
const networkOf = (address: string): number =>
  LISTS.findLastIndex((list) => list.check(address, familyOf(address))) + 1

function familyOf(address: string): 'ipv6' | 'ipv4' {
  return isIPv6(address) ? 'ipv6' : 'ipv4'
}
