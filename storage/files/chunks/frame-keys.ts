/**
 * Encrypts stored frames (decision 6): AES-256-GCM with one nonce and one tag for each frame, under a key derived from
 * a key file. Frames are decrypted when they are read, so other code is unaware of the encryption.
 *
 *   payload = 12 bytes nonce, ciphertext, 16 bytes tag; the frame's header is authenticated with it
 *
 * Nonces are random. A counter or the frame's position would repeat: a torn tail is overwritten, and a folder may be
 * restored from a backup. A nonce that is used twice reveals both frames. Among 2^32 random nonces two are equal with a
 * chance of 2^-33 (NIST SP 800-38D, 8.3, allows that many); a store of 100 TiB has a tenth as many frames.
 *
 * Each header has 24 bits that identify the frame's key and reveal nothing about it.
 */
import { createCipheriv, createDecipheriv, hash, hkdfSync, randomFillSync } from 'node:crypto'
import { open } from 'node:fs/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'

export type FrameKey = {
  /** The key's identifier in frame headers, from 1 to 2^24-1. */
  readonly id: number
  readonly key: Uint8Array
}

export type FrameKeys = {
  /** The key that encrypts new frames, or `undefined` if they are stored unencrypted. */
  readonly writing: FrameKey | undefined
  readonly byId: ReadonlyMap<number, FrameKey>
}

export const NO_KEYS: FrameKeys = { writing: undefined, byId: new Map() }

const SECRET_BYTES = 32
const NONCE_BYTES = 12
const TAG_BYTES = 16
/** The number of bytes that encryption adds to a frame. */
export const SEALED_BYTES = NONCE_BYTES + TAG_BYTES
/** The entry in the list of key files that means that new frames are not encrypted. */
export const PLAIN = 'plain'
/** The largest size of a key file: 64 hexadecimal digits and a line end. */
const FILE_BYTES_MAX = 66

/**
 * Reads the key files. The first key encrypts new frames, unless the first entry is `plain`. The other keys only
 * decrypt. Fails with KEY_FILE for an invalid file.
 */
export async function readFrameKeys(files: readonly string[]): Promise<Outcome<FrameKeys>> {
  const keys: FrameKey[] = []
  for (const path of files) {
    if (path === PLAIN) continue
    const key = await readKey(path)
    if (!key.ok) return key
    keys.push(key.value)
  }
  return ok(frameKeys(keys, files[0] !== PLAIN))
}

/** Builds a set of keys. If `encrypts` is set, the first key encrypts new frames. */
export const frameKeys = (keys: readonly FrameKey[], encrypts = true): FrameKeys => ({
  writing: encrypts ? keys[0] : undefined,
  byId: new Map(keys.map((key) => [key.id, key])),
})

/** Derives a key from 32 secret bytes. */
export function frameKeyOf(secret: Uint8Array): FrameKey {
  const key = new Uint8Array(hkdfSync('sha256', secret, '', 'godwit chunk store 1', SECRET_BYTES))
  const id = Buffer.from(hash('sha256', key, 'buffer')).readUIntBE(0, 3)
  return { key, id: Math.max(1, id) }
}

async function readKey(path: string): Promise<Outcome<FrameKey>> {
  const refuse = (why: 'missing' | 'readable' | 'malformed'): Outcome<never> =>
    failed({ code: 'KEY_FILE', path, why })
  try {
    const file = await open(path, 'r')
    try {
      const { mode, size } = await file.stat()
      if ((mode & 0o077) !== 0) return refuse('readable')
      const bytes = size <= FILE_BYTES_MAX ? await file.readFile() : Buffer.alloc(0)
      const secret = secretIn(bytes)
      return secret === undefined ? refuse('malformed') : ok(frameKeyOf(secret))
    } finally {
      await file.close()
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return refuse('missing')
    return failed(failureOf(error))
  }
}

function secretIn(bytes: Buffer): Uint8Array | undefined {
  if (bytes.length === SECRET_BYTES) return bytes
  const text = bytes.toString('latin1').trimEnd()
  return /^[0-9a-fA-F]{64}$/.test(text) ? Buffer.from(text, 'hex') : undefined
}

export const keyName = (id: number): string => id.toString(16).padStart(6, '0')

/** Encrypts a frame, and returns the nonce, the ciphertext and the tag. `about` is the additional authenticated data. */
export function sealFrame({ key }: FrameKey, about: Uint8Array, frame: Uint8Array): Uint8Array[] {
  const nonce = randomFillSync(Buffer.allocUnsafe(NONCE_BYTES))
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  cipher.setAAD(about)
  const text = cipher.update(frame)
  cipher.final()
  return [nonce, text, cipher.getAuthTag()]
}

/** Decrypts a frame into a new buffer. Returns `undefined` if the payload or `about` has changed, or the key is wrong. */
export function openFrame({ key }: FrameKey, about: Uint8Array, payload: Uint8Array): Uint8Array | undefined {
  if (payload.length < SEALED_BYTES) return undefined
  const end = payload.length - TAG_BYTES
  const decipher = createDecipheriv('aes-256-gcm', key, payload.subarray(0, NONCE_BYTES), {
    authTagLength: TAG_BYTES,
  })
  decipher.setAAD(about)
  decipher.setAuthTag(payload.subarray(end))
  const frame = decipher.update(payload.subarray(NONCE_BYTES, end))
  try {
    decipher.final()
    return frame
  } catch {
    return undefined
  }
}

/** @throws GodwitError STORE_KEY when the store needs a key that is not given. */
export function mustHave({ byId }: FrameKeys, id: number, folder: string): void {
  if (byId.has(id)) return
  const given = [...byId.keys()].map(keyName)
  throw new GodwitError({ code: 'STORE_KEY', folder, wanted: keyName(id), given })
}
