/**
 * Finds the token of a request. Programs send `Authorization: Bearer TOKEN`. A browser asks its user for a name and a password, and
 * sends the token as the password, for all requests of the page; so no token is ever part of a URL.
 */

export const CHALLENGES = [
  'Bearer realm="godwit"',
  'Basic realm="godwit: a token as the password", charset="UTF-8"',
]

export function tokenOf(authorization: string | undefined): string | undefined {
  const [, scheme = '', text = ''] = /^(\S+)\s+(.*)$/s.exec(authorization?.trim() ?? '') ?? []
  if (/^bearer$/i.test(scheme)) return text
  if (!/^basic$/i.test(scheme)) return undefined
  const [, user = '', password = ''] = /^([^:]*):?(.*)$/s.exec(Buffer.from(text, 'base64').toString()) ?? []
  const token = password.trim() || user.trim()
  return token === '' ? undefined : token
}
