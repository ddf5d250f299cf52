/** Reads the timestamp in a ULID. */

const CROCKFORD = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'

export function timeOfUlid(ulid: string): string {
  const time = ulid.slice(0, 10)
  const ms = Array.from(time).reduce((sum, letter) => sum * 32 + Math.max(0, CROCKFORD.indexOf(letter)), 0)
  return new Date(Math.min(ms, 8.64e15)).toISOString()
}
