/**
 * Decides which requests reach the page of `godwit ui`. Every user of the machine can open its port, and every web page
 * can send requests there.
 *
 *   /?secret=…  once ─▶ a cookie, and a redirect to /PATH/ ─▶ all other requests need both
 *
 * A browser sends cookies to every port of a host, so the cookie is valid for a random path only. Host is checked
 * against DNS rebinding, and Origin against other pages, whose WebSockets carry the cookie.
 */
import { hash, randomBytes, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'

type Verdict =
  /** The request is allowed. `url` has the gate's random path prefix removed. */
  | { readonly kind: 'open'; readonly url: string }
  | { readonly kind: 'welcome'; readonly location: string; readonly cookie: string }
  | { readonly kind: 'closed'; readonly why: string }

/** Matches a loopback Host header with any port, because `ssh -L` may forward from another port. */
const LOOPBACK = /^(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?$/i

const random = (): string => randomBytes(24).toString('base64url')
const isSame = (one: string, other: string): boolean =>
  timingSafeEqual(hash('sha256', one, 'buffer'), hash('sha256', other, 'buffer'))

export class Gate {
  readonly secret = random()
  readonly #path = `/${random()}/`
  readonly #cookie = `godwit=${random()}`
  #isUsed = false

  check({ headers, method, url = '' }: Pick<IncomingMessage, 'headers' | 'method' | 'url'>): Verdict {
    const { cookie = '', host = '', origin, upgrade } = headers
    const closed = (why: string): Verdict => ({ kind: 'closed', why })
    if (method !== 'GET') return closed('Only GET is answered.')
    if (!LOOPBACK.test(host)) return closed('This page is served as 127.0.0.1 or localhost only.')
    if ((origin ?? upgrade) !== undefined && origin !== `http://${host}`)
      return closed('The request comes from another page.')
    const [, offered] = /^\/\?secret=([\w-]+)$/.exec(url) ?? []
    if (offered !== undefined && upgrade === undefined && isSame(offered, this.secret)) {
      if (this.#isUsed) return closed('This address was used. For another one, start godwit ui again.')
      this.#isUsed = true
      const terms = `Path=${this.#path}; HttpOnly; SameSite=Lax`
      return { kind: 'welcome', location: this.#path, cookie: `${this.#cookie}; ${terms}` }
    }
    const hasCookie = cookie.split(/; */).some((each) => isSame(each, this.#cookie))
    return hasCookie && url.startsWith(this.#path)
      ? { kind: 'open', url: url.slice(this.#path.length - 1) }
      : closed('Open the address that godwit ui has printed.')
  }
}
