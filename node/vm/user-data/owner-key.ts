/**
 * The owner's key, an X25519 pair. Hosts have only its public half, and seal for it what only the owner may read in a
 * backup: the repository's key, secrets and configurations. Only commands handle the private half.
 */
import { hash } from 'node:crypto'
import { keyBytesIn, printKey } from '../../../storage/backup/sealing.ts'
import { publicKeyOf, seal, unseal } from './envelope.ts'

const PREFIX = 'godwit-owner-key-'
/** No site or project has an empty name, so no host opens such an envelope for a guest. */
const AUDIENCE = { site: '', project: '' }

export const printOwnerKey = (secret: Buffer): string => printKey(secret, PREFIX)

/** Returns the private key in a text, or undefined if it has none or a digit is wrong. */
export const ownerKeyIn = (text: string): Buffer | undefined => keyBytesIn(text, PREFIX)

/** Returns the public key as logs and requests have it. */
export const publicHalfOf = (secret: Buffer): string => publicKeyOf(secret).toString('base64url')

export const bytesOfPublic = (key: string): Buffer => Buffer.from(key, 'base64url')

export const fingerprintOf = (key: string): string => hash('sha256', bytesOfPublic(key)).slice(0, 16)

export const sealForOwner = (values: Record<string, string>, key: string, newKey: () => Uint8Array): string =>
  seal(new Map(Object.entries(values)), AUDIENCE, [bytesOfPublic(key)], newKey)

/** Returns the sealed values, or undefined if they were sealed for another key or have changed. */
export function openAsOwner(sealed: string, secret: Buffer): Record<string, string> | undefined {
  const values = unseal(sealed, secret)
  return values && Object.fromEntries(values)
}
