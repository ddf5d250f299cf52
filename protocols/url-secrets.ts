/**
 * Removes secrets from URLs before they are shown: user name and password, the values in query and fragment, and path
 * segments that look random, like the passkeys of trackers. The rest still tells which source it was.
 */

const URL_IN_TEXT = /[a-z][a-z0-9+.-]{0,31}:\/\/[^\s"'<>]+|magnet:\?[^\s"'<>]+/gi
/** The parameters of a magnet link that are not redacted: the content's hash, name and size. */
const SAID = new Set(['xt', 'dn', 'xl'])
const DRAWN = /^(?=(?:\D*\d){2})[A-Za-z0-9]{20,}$/

/** Returns `text` with the secrets of every URL redacted. Redacting the result again changes nothing. */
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
