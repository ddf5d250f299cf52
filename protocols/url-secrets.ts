/**
 * Removes secrets from URLs before they are shown: user name and password, the values in query and fragment, and path
 * segments that look random, like the passkeys of trackers. The rest still tells which source it was.
 */

const URL_IN_TEXT = /[a-z][a-z0-9+.-]{0,31}:\/\/[^\s"'<>]+|magnet:\?[^\s"'<>]+/gi
/** Of a magnet link: what is fetched, how it is called, how large it is. */
const SAID = new Set(['xt', 'dn', 'xl'])
const DRAWN = /^(?=(?:\D*\d){2})[A-Za-z0-9]{20,}$/

/** `text` with every URL in it cut. What was cut stays as it is. */
export const withoutSecrets = (text: string): string => text.replaceAll(URL_IN_TEXT, withoutSecret)

function withoutSecret(url: string): string {
  const [, scheme = '', authority = '', path = '', query = '', fragment = ''] =
    /^([^:]*:(?:\/\/)?)([^/?#]*)([^?#]*)(\?[^#]*)?(#.*)?$/s.exec(url) ?? []
  const host = authority.slice(authority.lastIndexOf('@') + 1)
  const segments = path.split('/').map((segment) => (DRAWN.test(segment) ? '...' : segment))
  const values = query.replaceAll(/([?&;])([^=&;]*)=?[^&;]*/g, (pair, mark: string, name: string) =>
    SAID.has(name) ? pair : `${mark}${pair.includes('=') ? `${name}=` : ''}...`,
  )
  return `${scheme}${host === authority ? '' : '...@'}${host}${segments.join('/')}${values}${fragment && '#...'}`
}
