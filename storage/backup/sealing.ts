/**
 * Generates and parses repository keys, and *seals* stored data: encrypts and authenticates it
 * (docs/reference/backup-format.md).
 */
import { createCipheriv, createDecipheriv, createHash, hash, hkdfSync, randomBytes } from 'node:crypto'

export type Sealer = {
  /** An identifier of the key that reveals nothing about the key. It is absent in an unencrypted repository. */
  readonly fingerprint?: string
  /** The number of bytes that sealing (encryption and authentication) adds to the content. */
  readonly addedBytes: number
  /**
   * Seals the content and binds it to `label`, which names the content. The result cannot be opened under another
   * label.
   */
  seal(label: string, content: Uint8Array): Buffer
  /** Verifies sealed bytes and returns their content, or `undefined` if any byte has changed. */
  open(label: string, sealed: Buffer): Buffer | undefined
}

const KEY_BYTES = 32
const NONCE_BYTES = 12
const TAG_BYTES = 16
const PREFIX = 'godwit-key-'

export const newKey = (): string => printKey(randomBytes(KEY_BYTES))

/** Formats a key in groups of digits and with a checksum, so that it can be typed from paper. */
export function printKey(key: Buffer, prefix = PREFIX): string {
  const digits = key.toString('hex') + hash('sha256', key).slice(0, 8)
  return prefix + digits.replaceAll(/.{8}(?!$)/g, '$&-')
}

/**
 * Extracts a key from a text, ignoring case, spaces and line ends. Returns `undefined` if there is no key, or a digit
 * is wrong.
 */
export function keyBytesIn(text: string, prefix = PREFIX): Buffer | undefined {
  const bare = (each: string): string => each.toLowerCase().replaceAll(/[^0-9a-z]/g, '')
  const [whole, digits] = new RegExp(`${bare(prefix)}([0-9a-f]{64})[0-9a-f]{8}`).exec(bare(text)) ?? []
  const key = Buffer.from(digits ?? '', 'hex')
  return bare(printKey(key, prefix)) === whole ? key : undefined
}

/** Like `keyBytesIn`, but returns a repository's key in its printed form. */
export function keyIn(text: string): string | undefined {
  const key = keyBytesIn(text)
  return key && printKey(key)
}

function derive(key: string, use: string, length: number): Buffer {
  const bytes = Buffer.from(key.slice(PREFIX.length).replaceAll('-', ''), 'hex').subarray(0, KEY_BYTES)
  return Buffer.from(hkdfSync('sha256', bytes, '', `godwit backup 1 ${use}`, length))
}

export const fingerprintOfKey = (key: string): string => derive(key, 'fingerprint', 8).toString('hex')

/** Returns the key for the first of the fingerprints that has one among `keys`. */
export const keyWith = (keys: readonly string[], fingerprints: readonly string[]): string | undefined =>
  fingerprints.flatMap((wanted) => keys.filter((key) => fingerprintOfKey(key) === wanted))[0]

/** Returns a sealer that seals with `key`, and also opens what one of the `earlier` keys has sealed. */
export function encrypting(key: string, earlier: readonly string[] = []): Sealer {
  const secret = derive(key, 'encryption', KEY_BYTES)
  const others = earlier.flatMap((each) => (each === key ? [] : encrypting(each)))
  return {
    fingerprint: fingerprintOfKey(key),
    addedBytes: NONCE_BYTES + TAG_BYTES,
    seal(label, content) {
      const nonce = randomBytes(NONCE_BYTES)
      const cipher = createCipheriv('aes-256-gcm', secret, nonce).setAAD(Buffer.from(label))
      return Buffer.concat([nonce, cipher.update(content), cipher.final(), cipher.getAuthTag()])
    },
    open(label, sealed) {
      if (sealed.length < NONCE_BYTES + TAG_BYTES) return undefined
      const cipher = createDecipheriv('aes-256-gcm', secret, sealed.subarray(0, NONCE_BYTES))
      cipher.setAAD(Buffer.from(label)).setAuthTag(sealed.subarray(-TAG_BYTES))
      const content = cipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES))
      try {
        cipher.final()
        return content
      } catch {
        return others.reduce<Buffer | undefined>(
          (found, other) => found ?? other.open(label, sealed),
          undefined,
        )
      }
    },
  }
}

const checksum = (label: string, content: Uint8Array): Buffer =>
  createHash('sha256').update(label).update(content).digest().subarray(0, TAG_BYTES)

export const PLAIN: Sealer = {
  addedBytes: TAG_BYTES,
  seal: (label, content) => Buffer.concat([content, checksum(label, content)]),
  open(label, sealed) {
    const content = sealed.subarray(0, -TAG_BYTES)
    return checksum(label, content).equals(sealed.subarray(-TAG_BYTES)) ? content : undefined
  },
}
