/** Real ids for simulated peers. The command line seals a secret for the public key in a peer's id. Loading this loads libp2p. */
import { createPrivateKey, hash } from 'node:crypto'
import { peerIdOf } from '../protocols/libp2p/identity.ts'
import { openingKeyOf, sealingKeyOf } from '../protocols/libp2p/sealing-keys.ts'
import type { HostTerms } from './host.ts'

/** Before the seed of an Ed25519 key: in PKCS #8 (RFC 8410), and in libp2p's format, where the public key follows it. */
const PKCS8_HEAD = Buffer.from('302e020100300506032b657004220420', 'hex')
const LIBP2P_HEAD = Buffer.from('08011240', 'hex')

/** For `ClusterTerms.keysOf`. A name always gets the same keys. */
export function realKeys(name: string): Required<Pick<HostTerms, 'id' | 'sealing'>> {
  const seed = hash('sha256', name, 'buffer')
  const own = createPrivateKey({ key: Buffer.concat([PKCS8_HEAD, seed]), format: 'der', type: 'pkcs8' })
  const { x = '' } = own.export({ format: 'jwk' })
  const key = Buffer.concat([LIBP2P_HEAD, seed, Buffer.from(x, 'base64url')])
  return { id: peerIdOf(key), sealing: { own: openingKeyOf(key), of: sealingKeyOf } }
}
