/**
 * Real peer ids for simulated peers, which the command line needs because it seals a secret for the public key in a
 * peer's id. Importing this module loads libp2p.
 */
import { createPrivateKey, hash } from 'node:crypto'
import { peerIdOf } from '../protocols/libp2p/identity.ts'
import { openingKeyOf, sealingKeyOf } from '../protocols/libp2p/sealing-keys.ts'
import type { HostTerms } from './host.ts'

/**
 * The bytes that precede the seed of an Ed25519 key in PKCS #8 (RFC 8410), and in libp2p's format. In libp2p's format,
 * the public key follows the seed.
 */
const PKCS8_HEAD = Buffer.from('302e020100300506032b657004220420', 'hex')
const LIBP2P_HEAD = Buffer.from('08011240', 'hex')

/**
 * Derives a real peer id and sealing keys from a host's name, for `ClusterTerms.keysOf`. A name always gets the same
 * keys.
 */
export function realKeys(name: string): Required<Pick<HostTerms, 'id' | 'sealing'>> {
  const seed = hash('sha256', name, 'buffer')
  const own = createPrivateKey({ key: Buffer.concat([PKCS8_HEAD, seed]), format: 'der', type: 'pkcs8' })
  const { x = '' } = own.export({ format: 'jwk' })
  const key = Buffer.concat([LIBP2P_HEAD, seed, Buffer.from(x, 'base64url')])
  return { id: peerIdOf(key), sealing: { own: openingKeyOf(key), of: sealingKeyOf } }
}
