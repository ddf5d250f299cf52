/**
 * Encrypts named values so that only the hosts of one site can read them, for one project. The construction is that of
 * age's X25519 recipients, with AES-256-GCM: a random key encrypts the values, and is wrapped for each host under
 * HKDF-SHA-256 of an ephemeral X25519 exchange.
 *
 *   1:SITE:PROJECT:VALUES:WRAPPED:WRAPPED…      VALUES and WRAPPED are in base64url
 *
 * Site and project are authenticated with the values and with each wrapped key, so decryption fails under other names.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  hkdfSync,
  type KeyObject,
} from 'node:crypto'
import { z } from 'zod'
import { SEALED_HOSTS_MAX, USER_DATA_LENGTH_MAX } from '../../../protocols/limits.ts'
import { splitSealed } from './sealed-user-data.ts'

/** The names of the site and the project for which an envelope of secrets is encrypted. */
type Audience = { readonly site: string; readonly project: string }
export type SecretValues = ReadonlyMap<string, string>
/** Returns 32 random bytes. */
type NewKey = () => Uint8Array

const KEY_BYTES = 32
const TAG_BYTES = 16
/** The number of characters of a wrapped key, including its colon. */
const WRAPPED_LENGTH = 1 + Math.ceil(((2 * KEY_BYTES + TAG_BYTES) * 4) / 3)
/** A constant nonce is safe, because each key encrypts only one message. */
const NONCE = Buffer.alloc(12)
/** The DER prefixes that precede the 32 bytes of an X25519 key (RFC 8410). */
const PKCS8_HEAD = Buffer.from('302e020100300506032b656e04220420', 'hex')
const SPKI_HEAD = Buffer.from('302a300506032b656e032100', 'hex')
const entries = z.array(z.tuple([z.string(), z.string()]))

/**
 * Encrypts values into an envelope.
 * @param hosts The public X25519 keys of the hosts that may open the envelope.
 */
export function seal(
  values: SecretValues,
  to: Audience,
  hosts: readonly Uint8Array[],
  newKey: NewKey,
): string {
  const head = `1:${to.site}:${to.project}`
  const key = newKey()
  const body = encrypt(key, head, Buffer.from(JSON.stringify([...values]))).toString('base64url')
  return [head, body, ...hosts.slice(0, SEALED_HOSTS_MAX).map((host) => wrap(key, head, host, newKey))].join(
    ':',
  )
}

/**
 * Returns the site and project that an envelope of encrypted secrets names. They are authentic only if the envelope can
 * be decrypted.
 */
export function audienceOf(envelope: string): Audience {
  const [, site = '', project = ''] = envelope.split(':', 3)
  return { site, project }
}

/** Decrypts an envelope. Returns undefined unless the envelope was sealed for this private key and is unchanged. */
export function unseal(envelope: string, own: Uint8Array): SecretValues | undefined {
  const { body, head } = partsOf(envelope)
  const key = keyOf(envelope, own)
  const read = (found: Buffer): unknown =>
    JSON.parse(decrypt(found, head, Buffer.from(body, 'base64url')).toString())
  return key && attempt(() => new Map(entries.parse(read(key))))
}

/**
 * Returns the envelope of encrypted secrets with its key wrapped for one more host. If its list of hosts is full, that
 * host replaces the last host.
 */
export function sealedAlsoFor(
  envelope: string,
  own: Uint8Array,
  host: Uint8Array,
  newKey: NewKey,
): string | undefined {
  const { body, head, wrapped } = partsOf(envelope)
  const key = keyOf(envelope, own)
  return (
    key && [head, body, wrap(key, head, host, newKey), ...wrapped.slice(0, SEALED_HOSTS_MAX - 1)].join(':')
  )
}

/** A copy has this mark in place of its first wrapped key. A reader skips it as it skips the keys of other hosts. */
const COPY = 'copy'

/**
 * Returns an envelope with the same values for the hosts of another site, or undefined if `own` cannot open it. The copy
 * is marked, so that it is not taken for one that an operator has sealed with values of its own.
 */
export function copiedFor(
  envelope: string,
  own: Uint8Array,
  to: { readonly site: string; readonly hosts: readonly Uint8Array[] },
  newKey: NewKey,
): string | undefined {
  const values = unseal(envelope, own)
  if (values === undefined) return undefined
  const audience = { ...audienceOf(envelope), site: to.site }
  const { body, head, wrapped } = partsOf(seal(values, audience, to.hosts, newKey))
  return [head, body, COPY, ...wrapped.slice(0, SEALED_HOSTS_MAX - 1)].join(':')
}

export const isCopy = (envelope: string): boolean => partsOf(envelope).wrapped.includes(COPY)

/**
 * Returns why user data in its stored form is too long, or undefined. The length includes space for the keys of hosts
 * that are added later.
 */
export function whyTooLong(userData: string): string | undefined {
  const length = splitSealed(userData).envelopes.reduce(
    (sum, each) => sum + WRAPPED_LENGTH * (SEALED_HOSTS_MAX - partsOf(each).wrapped.length),
    userData.length,
  )
  if (length <= USER_DATA_LENGTH_MAX) return undefined
  return `with its sealed secrets the user data needs ${length} characters, over ${USER_DATA_LENGTH_MAX}`
}

/** Returns a keyed hash of each value, by which two sides compare secrets without sending them. */
export const digestsOf = (values: Iterable<readonly [string, string]>, key: string): Record<string, string> =>
  Object.fromEntries(
    Array.from(values, ([name, value]) => [name, createHmac('sha256', key).update(value).digest('hex')]),
  )

export const publicKeyOf = (own: Uint8Array): Buffer =>
  createPublicKey(privateKey(own)).export({ format: 'der', type: 'spki' }).subarray(-KEY_BYTES)

/** Returns the encrypted values of an envelope, which stay the same when a recipient is added. */
export const bodyOf = (envelope: string): string => partsOf(envelope).body

function partsOf(envelope: string): { head: string; body: string; wrapped: string[] } {
  const parts = envelope.split(':', 4 + SEALED_HOSTS_MAX)
  return { head: parts.slice(0, 3).join(':'), body: parts[3] ?? '', wrapped: parts.slice(4) }
}

function wrap(key: Uint8Array, head: string, host: Uint8Array, newKey: NewKey): string {
  const ephemeral = newKey()
  const share = publicKeyOf(ephemeral)
  return Buffer.concat([share, encrypt(agree(ephemeral, host, [share, host]), head, key)]).toString(
    'base64url',
  )
}

function keyOf(envelope: string, own: Uint8Array): Buffer | undefined {
  const { head, wrapped } = partsOf(envelope)
  const host = publicKeyOf(own)
  for (const each of wrapped) {
    const bytes = Buffer.from(each, 'base64url')
    const share = bytes.subarray(0, KEY_BYTES)
    const key = attempt(() => decrypt(agree(own, share, [share, host]), head, bytes.subarray(KEY_BYTES)))
    if (key !== undefined) return key
  }
  return undefined
}

function agree(own: Uint8Array, other: Uint8Array, salt: readonly Uint8Array[]): Buffer {
  const publicKey = createPublicKey({ key: Buffer.concat([SPKI_HEAD, other]), format: 'der', type: 'spki' })
  const shared = diffieHellman({ privateKey: privateKey(own), publicKey })
  return Buffer.from(hkdfSync('sha256', shared, Buffer.concat(salt), 'godwit envelope 1', KEY_BYTES))
}

const privateKey = (own: Uint8Array): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PKCS8_HEAD, own]), format: 'der', type: 'pkcs8' })

function encrypt(key: Uint8Array, head: string, content: Uint8Array): Buffer {
  const cipher = createCipheriv('aes-256-gcm', key, NONCE).setAAD(Buffer.from(head))
  return Buffer.concat([cipher.update(content), cipher.final(), cipher.getAuthTag()])
}

function decrypt(key: Uint8Array, head: string, sealed: Buffer): Buffer {
  const cipher = createDecipheriv('aes-256-gcm', key, NONCE, { authTagLength: TAG_BYTES })
  cipher.setAAD(Buffer.from(head)).setAuthTag(sealed.subarray(-TAG_BYTES))
  return Buffer.concat([cipher.update(sealed.subarray(0, -TAG_BYTES)), cipher.final()])
}

/** Returns the result of `run`, or undefined if it throws. The error is dropped because its text may quote a secret. */
function attempt<T>(run: () => T): T | undefined {
  try {
    return run()
  } catch {
    return undefined
  }
}
