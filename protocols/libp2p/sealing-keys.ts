/** The X25519 keys that correspond to a peer's Ed25519 keys (RFC 7748, section 4.1), as in libsodium and age. */
import { ed25519 } from '@noble/curves/ed25519.js'
import type { PeerId } from '../ids.ts'
import { publicKeyIn, seedOf } from './identity.ts'

/**
 * Returns the X25519 public key of a peer.
 * @throws Error for an id without a key.
 */
export const sealingKeyOf = (peer: PeerId): Uint8Array => ed25519.utils.toMontgomery(publicKeyIn(peer))

export const openingKeyOf = (privateKey: Uint8Array): Uint8Array =>
  ed25519.utils.toMontgomerySecret(seedOf(privateKey))
