/** A peer's Ed25519 key, stored as libp2p's protobuf. The public key is the peer id. */
import { createPrivateKey, createPublicKey, generateKeyPairSync } from 'node:crypto'
import { privateKeyFromProtobuf, privateKeyFromRaw, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { Ed25519PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey, peerIdFromString } from '@libp2p/peer-id'
import { GodwitError } from '../errors.ts'
import type { PeerId } from '../ids.ts'

const SEED_BYTES = 32

/** Returns a new private key as protobuf. It is synchronous, so that the key can be created and stored in one step. */
export function newPrivateKey(): Uint8Array {
  const { d, x } = generateKeyPairSync('ed25519').privateKey.export({ format: 'jwk' })
  // libp2p's raw form is the seed and the public key.
  const raw = Buffer.concat([Buffer.from(d ?? '', 'base64url'), Buffer.from(x ?? '', 'base64url')])
  return privateKeyToProtobuf(privateKeyFromRaw(raw))
}

/** @throws GodwitError DATA_CORRUPT when the bytes are not an Ed25519 private key. */
export function loadPrivateKey(protobuf: Uint8Array): Ed25519PrivateKey {
  try {
    const key = privateKeyFromProtobuf(protobuf)
    // libp2p does not check that the public half of the key matches the seed. With a damaged seed, all signatures would
    // be invalid.
    if (key.type === 'Ed25519' && publicKeyOf(key.raw.subarray(0, SEED_BYTES)).equals(key.publicKey.raw))
      return key
  } catch {
    // A key that cannot be parsed gets the same error as any other invalid key.
  }
  throw new GodwitError({ code: 'DATA_CORRUPT', what: 'the private key', why: 'not an Ed25519 key' })
}

function publicKeyOf(seed: Uint8Array): Buffer {
  const key = createPrivateKey({ key: Buffer.concat([PKCS8_HEAD, seed]), format: 'der', type: 'pkcs8' })
  return createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-SEED_BYTES)
}

/** The PKCS #8 header of an Ed25519 private key (RFC 8410). */
const PKCS8_HEAD = Buffer.from('302e020100300506032b657004220420', 'hex')

export const peerIdOf = (protobuf: Uint8Array): PeerId =>
  peerIdFromPrivateKey(loadPrivateKey(protobuf)).toString()

/** Returns the 32-byte seed from which other libraries derive the same key pair. */
export const seedOf = (protobuf: Uint8Array): Uint8Array => loadPrivateKey(protobuf).raw.slice(0, SEED_BYTES)

/**
 * Returns the 32 bytes of the public key in a peer id.
 * @throws Error for an id without an Ed25519 key.
 */
export function publicKeyIn(peer: PeerId): Uint8Array {
  const { publicKey } = peerIdFromString(peer)
  if (publicKey?.type !== 'Ed25519') throw new Error(`${peer} has no Ed25519 key`)
  return publicKey.raw
}
