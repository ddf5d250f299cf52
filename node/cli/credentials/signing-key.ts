/** The key that a command signs with: a file of `godwit signer create` or of OpenSSH, or a key that ssh-agent holds. */
import { createPrivateKey, generateKeyPairSync, type KeyObject, sign } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { resolve } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { keyInLine, type Purpose, signedBytes, fingerprintOf } from '../../../protocols/signatures.ts'
import { fileFailure } from '../../../storage/files/system/durable.ts'
import { decodeText } from '../../base/decode-text.ts'
import { usage } from '../failures.ts'
import type { Io, Values } from '../invocation.ts'
import { readBytes } from '../input/text-input.ts'
import { keyFileOf } from './key-file.ts'

type Typed = { readonly io: Pick<Io, 'cwd' | 'env'>; readonly values: Values }
/** A public key with its private key in `secret`. Without `secret`, ssh-agent has to sign. */
type Key = { readonly key: string; readonly secret?: KeyObject }
type KeyFile = Key & { readonly file: string }

const OPENSSH = /-----BEGIN OPENSSH PRIVATE KEY-----([^-]+)-/
const MAGIC = 'openssh-key-v1\0'
/** Message types of the ssh-agent protocol. */
const SIGN_REQUEST = 13
const SIGN_RESPONSE = 14
/** The size of ssh-agent's response: the message's length and type, and an Ed25519 signature with its algorithm name. */
const RESPONSE_BYTES = 92
/** The timeout for ssh-agent, which may first ask its user for confirmation. */
const AGENT_MS = 60_000

/** Caches the key of each command, because the key file may be a pipe, which can be read only once. */
const keysRead = new WeakMap<Values, KeyFile>()

/**
 * Signs `value` with the command's key, or returns undefined if the command names no key.
 * @throws GodwitError USAGE or IO
 */
export async function signed(
  { io, values }: Typed,
  purpose: Purpose,
  value: { readonly mesh: string },
): Promise<string | undefined> {
  const file = keyFileOf({ io, values })
  if (file === undefined) return undefined
  const found = keysRead.get(values) ?? keyInFile(io, file)
  keysRead.set(values, found)
  return signWith(io, found, purpose, value)
}

/** @throws GodwitError USAGE or IO */
export function keyInFile(io: Typed['io'], file: string): KeyFile {
  // A key given in place of a file name is refused here, because an error about the file would print the key.
  if (file.includes('PRIVATE KEY'))
    usage('--sign-with, GODWIT_SIGN_WITH and --key take the name of a file, not the key')
  const text = decodeText(readBytes(io, file))
  const found = keyIn(withPlainLines(text))
  if (found !== undefined) return { ...found, file }
  // A new key is no help to somebody whose key file is empty or has lost its end.
  if (/^\s*$|-BEGIN (OPENSSH )?PRIVATE KEY-(?![^]*-END )/.test(text))
    usage(`${file} is empty or cut off`, 'another copy of the key')
  return usage(
    `${file} is damaged, or not an Ed25519 key`,
    'another copy of the key, or godwit signer create FILE',
  )
}

/** @throws GodwitError USAGE if the key needs ssh-agent, and ssh-agent does not sign. */
export async function signWith(
  io: Typed['io'],
  { file, key, secret }: KeyFile,
  purpose: Purpose,
  value: { readonly mesh: string },
): Promise<string> {
  const bytes = signedBytes(purpose, value)
  const proof =
    (secret ? sign(null, bytes, secret) : await askAgent(io.env['SSH_AUTH_SOCK'], key, bytes)) ??
    usage(
      `${file} is a public key or has a passphrase, and ssh-agent did not sign with it`,
      `ssh-add ${file.replace(/\.pub$/, '')}`,
    )
  return `${key}:${proof.toString('base64')}`
}

/**
 * Writes a new Ed25519 key pair to `file` and `file`.pub. It never overwrites a file.
 * @throws GodwitError USAGE, DISK_FULL or IO
 */
export function createKey({ cwd }: Typed['io'], file: string): { fingerprint: string; key: string } {
  const path = resolve(cwd, file)
  const taken = [path, `${path}.pub`].find(existsSync)
  if (taken !== undefined) usage(`${taken} exists: name a new file`)
  const { privateKey } = generateKeyPairSync('ed25519')
  const key = publicKeyOf(privateKey)
  try {
    writeFileSync(path, privateKey.export({ format: 'pem', type: 'pkcs8' }), {
      flag: 'wx',
      mode: 0o600,
      flush: true,
    })
    writeFileSync(`${path}.pub`, `ssh-ed25519 ${key}\n`, { flag: 'wx' })
  } catch (error) {
    // A partial file must not end up in a safe, or keep the command from being repeated.
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST')
      for (const each of [path, `${path}.pub`].filter(existsSync)) rmSync(each)
    const failure = fileFailure(error, path)
    const named = failure.code === 'DISK_FULL' ? { ...failure, isUserFile: true } : failure
    throw new GodwitError(named, { cause: error })
  }
  return { fingerprint: fingerprintOf(key), key: `ssh-ed25519 ${key}` }
}

function publicKeyOf(secret: KeyObject): string {
  const { x = '' } = secret.export({ format: 'jwk' })
  return sshStrings(Buffer.from('ssh-ed25519'), Buffer.from(x, 'base64url')).toString('base64')
}

/** Removes indentation and unifies line ends, because a key from a safe may have been printed, mailed or retyped. */
const withPlainLines = (text: string): string =>
  text
    .split(/[\r\n]+/)
    .map((line) => line.trim())
    .join('\n')

function keyIn(text: string): Key | undefined {
  const key = keyInLine(text)
  const body = OPENSSH.exec(text)?.[1]
  if (key !== undefined) return { key }
  try {
    if (body !== undefined) return openSshKey(Buffer.from(body, 'base64'))
    const secret = createPrivateKey(text)
    return secret.asymmetricKeyType === 'ed25519' ? { key: publicKeyOf(secret), secret } : undefined
  } catch {
    return undefined
  }
}

/**
 * Parses an OpenSSH private key file, whose format is in PROTOCOL.key of OpenSSH.
 * @throws if the bytes end early
 */
function openSshKey(bytes: Buffer): Key | undefined {
  let at = MAGIC.length
  const next = (skipped = 0): Buffer => {
    const start = at + skipped + 4
    at = start + bytes.readUInt32BE(start - 4)
    return bytes.subarray(start, at)
  }
  // An OpenSSH private key file begins with the cipher, the KDF, the KDF's options, the number of keys (skipped) and
  // the first public key.
  const cipher = next()
  next()
  next()
  const blob = next(4)
  const key = keyInLine(`ssh-ed25519 ${blob.toString('base64')}`)
  if (key === undefined) return undefined
  if (cipher.toString() !== 'none') return { key }
  // The private section has a length and two check numbers (skipped), then the algorithm, the public key and the seed.
  next(12)
  const x = next().toString('base64url')
  const d = next().toString('base64url', 0, 32)
  return { key, secret: createPrivateKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x, d } }) }
}

async function askAgent(path: string | undefined, key: string, bytes: Buffer): Promise<Buffer | undefined> {
  if (!path) return undefined
  const socket = connect({ path, signal: AbortSignal.timeout(AGENT_MS) })
  const request = [Buffer.of(SIGN_REQUEST), sshStrings(Buffer.from(key, 'base64'), bytes), Buffer.alloc(4)]
  socket.write(sshStrings(Buffer.concat(request)))
  let answer = Buffer.alloc(0)
  try {
    for await (const part of socket) {
      answer = Buffer.concat([answer, part as Buffer])
      if (answer.length >= RESPONSE_BYTES || (answer[4] ?? SIGN_RESPONSE) !== SIGN_RESPONSE) break
    }
  } catch {
    return undefined
  }
  return answer.length === RESPONSE_BYTES ? answer.subarray(-64) : undefined
}

/** Encodes the parts as SSH strings, each prefixed with its 32-bit length. */
const sshStrings = (...parts: Buffer[]): Buffer =>
  Buffer.concat(parts.flatMap((part) => [Buffer.of(0, 0, part.length >> 8, part.length & 255), part]))
