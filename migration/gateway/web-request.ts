/**
 * Requests a URL, and follows redirects. Every host name is looked up once, and the connection uses the addresses that
 * were checked, so a name that changes its address meanwhile cannot bypass the check. A proxy looks names up itself, and
 * this host may be unable to: there the check covers addresses and `localhost`, and the proxy's own rules cover other names.
 */
import { lookup } from 'node:dns/promises'
import type { IncomingHttpHeaders } from 'node:http'
import { isIP, type LookupFunction } from 'node:net'
import { webSettings } from '../../protocols/web/host-settings.ts'
import { bareHost, proxyFor } from '../../protocols/web/proxies.ts'
import { request } from '../../protocols/web/request.ts'
import { type Hop, isLocal, refusalOf } from './redirects.ts'

const REDIRECTS_MAX = 10
const REDIRECTS = new Set([301, 302, 303, 307, 308])

export type Answer = {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  /** The final URL, after all redirects. */
  readonly url: URL
  /** Whether a redirect has led from a server with TLS to a server without. Anyone on the path may then have answered. */
  readonly hasLostTls: boolean
  readonly body: AsyncIterable<Uint8Array>
}

type RequestTerms = {
  readonly headers: Readonly<Record<string, string>>
  /** Aborts the request and the rest of the answer. */
  readonly signal: AbortSignal
  /** Makes the error for an address that must not be requested. */
  readonly refused: (why: string) => Error
  /** Whether the caller verifies the answer against a checksum. A redirect may then lead to a server without TLS. */
  readonly isVerified?: boolean
  /** Whether to refuse this host's loopback and link-local addresses. */
  readonly isRemoteOnly?: boolean | undefined
}

/**
 * Requests a URL and follows the redirects that are allowed.
 * @throws the error that `refused` makes, or SettingError. Any other error comes from the network.
 */
export async function requestUrl(
  source: string,
  { headers, isRemoteOnly, isVerified, signal, refused }: RequestTerms,
): Promise<Answer> {
  const settings = webSettings()
  let from: Hop | undefined
  let url = new URL(source)
  let hasLostTls = false
  for (let hops = 0; hops <= REDIRECTS_MAX; hops++) {
    const isDirect = proxyFor(url, settings) === undefined
    const resolved = isDirect || isAddress(url) ? await lookup(bareHost(url), { all: true }) : []
    const hop: Hop = { url, addresses: resolved.map(({ address }) => address) }
    const why = refusalOf(from, hop, isVerified)
    if (why !== undefined) throw refused(why)
    if (isRemoteOnly === true && isLocal(hop))
      throw refused('an address that only this host can reach needs a role in the whole mesh')
    const checkedLookup: LookupFunction = (_, { all }, done) => {
      const [first] = resolved
      if (all === true) done(null, resolved)
      else done(null, first?.address ?? '', first?.family)
    }
    const answer = await request(url, { settings, headers, signal, lookup: checkedLookup })
    const { statusCode: status = 0, headers: answered } = answer
    if (!REDIRECTS.has(status) || answered.location === undefined)
      return { status, headers: answered, url, hasLostTls, body: answer }
    answer.destroy()
    if (!URL.canParse(answered.location, url.href)) throw refused('it redirects to an invalid address')
    from = hop
    url = new URL(answered.location, url)
    hasLostTls ||= hop.url.protocol === 'https:' && url.protocol !== 'https:'
  }
  throw refused(`it redirects more than ${REDIRECTS_MAX} times`)
}

/** Returns whether the URL's host is an IP address or `localhost`, which need no name server. */
const isAddress = (url: URL): boolean => isIP(bareHost(url)) !== 0 || url.hostname === 'localhost'
