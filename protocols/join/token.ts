/**
 * Join tokens as text: `gw1.`, then base64url of a record and its checksum. A token names the mesh, its issuer and the
 * addresses of the issuer's join listener, so a new host needs nothing else. Its secret is valid for one admission.
 */
import { hash } from 'node:crypto'
import { codec } from '../codec.ts'
import { name, peerId, ulid } from '../ids.ts'
import { failed, ok, type Outcome } from '../outcome.ts'
import { bytes, integer, list, optional, record, type Of } from '../shape.ts'
import { address, ADDRESSES_MAX, SECRET_BYTES } from './messages.ts'
import { DEPUTIES_MAX } from '../limits.ts'

export const PREFIX = 'gw1.'
/** The checksum distinguishes a join token that was damaged in a mail from a token that was never issued. */
const CHECKSUM_BYTES = 4
const RECORD_BYTES_MAX = 8 * 1024
/** The longest token as text. Base64 takes four characters for three bytes. */
const TEXT_LENGTH_MAX = PREFIX.length + Math.ceil(((RECORD_BYTES_MAX + CHECKSUM_BYTES) * 4) / 3)

const shape = record({
  mesh: ulid,
  id: ulid,
  secret: bytes(SECRET_BYTES, SECRET_BYTES),
  issuer: peerId,
  /** Multiaddrs of the issuer's join listener. */
  addresses: list(address, ADDRESSES_MAX),
  /** The expiry in ms since 1970. The issuer checks it against its own wall clock. */
  expiresMs: integer(0, 2 ** 48),
  /** The only site to which the token admits a peer. Without it the token is valid for any site. */
  site: optional(name),
  /** The name for a new peer that joins without an operator to name it. */
  name: optional(name),
  /** Other peers that accept the token if the issuer does not answer. */
  deputies: optional(list(record({ issuer: peerId, addresses: list(address, ADDRESSES_MAX) }), DEPUTIES_MAX)),
})

export type Token = Of<typeof shape>

const token = codec('token', shape, RECORD_BYTES_MAX)

const checksum = (packed: Uint8Array): Buffer =>
  Buffer.from(hash('sha256', packed, 'hex'), 'hex').subarray(0, CHECKSUM_BYTES)

/** Returns the hash that is replicated and stored instead of a token's secret. */
export const hashSecret = (secret: Uint8Array): string => hash('sha256', secret, 'hex')

export function encodeToken(content: { [K in keyof Token]: Token[K] | undefined }): string {
  // The cast is safe, because the shape drops optional fields that are undefined.
  const packed = token.encode(content as Token)
  return PREFIX + Buffer.concat([packed, checksum(packed)]).toString('base64url')
}

export function decodeToken(text: string): Outcome<Token> {
  const trimmed = text.trim()
  const malformed = failed<Token>({ code: 'TOKEN_REFUSED', why: 'malformed' })
  if (!trimmed.startsWith(PREFIX) || trimmed.length > TEXT_LENGTH_MAX) return malformed
  const body = trimmed.slice(PREFIX.length)
  if (!/^[A-Za-z0-9_-]+$/.test(body)) return malformed
  const all = Buffer.from(body, 'base64url')
  const packed = all.subarray(0, -CHECKSUM_BYTES)
  if (all.length <= CHECKSUM_BYTES || !checksum(packed).equals(all.subarray(-CHECKSUM_BYTES)))
    return malformed
  try {
    return ok(token.decode(packed))
  } catch {
    return malformed
  }
}
