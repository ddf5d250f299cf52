/** Hosts with wrong clocks can connect, also to peers that check the dates of certificates. */
import { X509Certificate } from 'node:crypto'
import type { PrivateKey } from '@libp2p/interface'
import { tls as datedTls } from '@libp2p/tls'
import { generateCertificate, verifyPeerCertificate } from '@libp2p/tls/utils'
import { multiaddr } from '@multiformats/multiaddr'
import test, { type ExecutionContext } from 'ava'
import { createLibp2p, type Libp2p } from 'libp2p'
import { issueCertificate, verifyCertificate } from '../../../protocols/libp2p/certificate.ts'
import { loadPrivateKey, newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import { stack } from '../../../protocols/libp2p/stack.ts'
import { tls } from '../../../protocols/libp2p/tls.ts'

const DAY_MS = 86_400_000
const OFF = [
  ['in 1970', -Date.now()],
  ['a day behind', -DAY_MS],
  ['a day ahead', DAY_MS],
] as const

/** Runs with a wrong clock; libp2p reads it before anything else. */
function onHost<T>(offMs: number, run: () => T): T {
  const { now } = Date
  Date.now = () => now() + offMs
  try {
    return run()
  } finally {
    Date.now = now
  }
}

const rawOf = ({ cert }: { cert: string }): Uint8Array => new X509Certificate(cert).raw

for (const [what, offMs] of OFF)
  test(`certificates are valid in both directions, also to peers that check dates: a clock ${what}`, async (t) => {
    const key = newPrivateKey()
    const theirs = newPrivateKey()
    const ours = rawOf(await issueCertificate(loadPrivateKey(key)))
    t.is((await onHost(offMs, () => verifyPeerCertificate(ours))).toString(), peerIdOf(key))
    const dated = rawOf(await onHost(offMs, () => generateCertificate(loadPrivateKey(theirs))))
    t.is((await verifyCertificate(dated)).toString(), peerIdOf(theirs))
  })

test('a certificate proves the peer whose key signed it, and no other', async (t) => {
  const peer = loadPrivateKey(newPrivateKey())
  const thief = loadPrivateKey(newPrivateKey())
  await t.throwsAsync(verifyCertificate(undefined), { message: /no certificate/ })
  const stolen: PrivateKey = {
    ...peer,
    type: 'Ed25519',
    publicKey: peer.publicKey,
    sign: (data) => thief.sign(data),
  }
  await t.throwsAsync(verifyCertificate(rawOf(await issueCertificate(stolen))), {
    message: /not signed by the peer/,
  })
  const bent = Buffer.from(rawOf(await issueCertificate(peer)))
  // A bit of the peer's public key, which the certificate signs.
  bent[bent.indexOf(peer.publicKey.raw)]! ^= 1
  await t.throwsAsync(verifyCertificate(bent), { message: /not self-signed/ })
})

test('released peers, which use libp2p’s own TLS, connect in both directions', async (t) => {
  const ours = await open(t, tls())
  const released = await open(t, datedTls())
  for (const [from, to] of [
    [ours, released],
    [released, ours],
  ] as const) {
    const connection = await from.dial(multiaddr(to.getMultiaddrs()[0]?.toString()))
    t.true(connection.remotePeer.equals(to.peerId))
    t.is(connection.multiplexer, '/yamux/1.0.0')
    await connection.close()
  }
})

async function open(t: ExecutionContext, encrypter: ReturnType<typeof tls>): Promise<Libp2p> {
  const addresses = { listen: ['/ip4/127.0.0.1/tcp/0'] }
  const node = await createLibp2p({ ...stack, connectionEncrypters: [encrypter], addresses })
  t.teardown(() => Promise.resolve(node.stop()))
  return node
}
