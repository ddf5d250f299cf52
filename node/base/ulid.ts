/** Reads the timestamp in a ULID. */

const CROCKFORD = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'

export const timeOfUlid = (ulid: string): string => new Date(msOfUlid(ulid)).toISOString()

export function msOfUlid(ulid: string): number {
  const time = ulid.slice(0, 10)
  const ms = Array.from(time).reduce((sum, letter) => sum * 32 + Math.max(0, CROCKFORD.indexOf(letter)), 0)
  return Math.min(ms, 8.64e15)
}
