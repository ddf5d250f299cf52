/**
 * Certificates for libp2p's TLS handshake: issues this peer's, and verifies those of others.
 *
 * The proof is a signature of the peer's own key over the key of the certificate. Dates prove nothing, and a host
 * without a clock battery boots in the wrong year. So this peer's certificate is valid at any time, for peers that
 * check dates, and the dates of others are ignored. libp2p's own certificates begin an hour before the clock of their
 * issuer, which excludes every host whose clock is further off.
 */
import { webcrypto, X509Certificate as NativeCertificate } from 'node:crypto'
import { publicKeyFromProtobuf } from '@libp2p/crypto/keys'
import type { PeerId, PrivateKey } from '@libp2p/interface'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import { generateCertificate } from '@libp2p/tls/utils'
import { PemConverter, X509Certificate, X509CertificateGenerator } from '@peculiar/x509'
import { fromBER, OctetString, Sequence } from 'asn1js'
import { STARTS_MAX } from '../clones.ts'

export type Certificate = { readonly cert: string; readonly key: string }

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
/** The OID of the extension in which libp2p's TLS specification keeps the peer's public key and its signature. */
const PEER_KEY_EXTENSION = '1.3.6.1.4.1.53594.1.1'
const SIGNED_PREFIX = Buffer.from('libp2p-tls-handshake:')
const NOT_BEFORE = new Date('1970-01-01T00:00:00Z')
/** This date means that the certificate does not expire (RFC 5280, 4.1.2.5). */
const NOT_AFTER = new Date('9999-12-31T23:59:59Z')

/**
 * Returns libp2p's certificate for this key, signed again with dates that suit every clock. Its subject lists the ids of
 * the peer's latest `starts` (protocols/clones.ts), so that they are known before any protocol runs.
 */
export async function issueCertificate(
  privateKey: PrivateKey,
  starts: readonly string[] = [],
): Promise<Certificate> {
  const { cert, key } = await generateCertificate(privateKey)
  const { extensions, publicKey, serialNumber } = new X509Certificate(cert)
  const [pkcs8 = new ArrayBuffer()] = PemConverter.decode(key)
  const { subtle } = webcrypto
  const certificate = await X509CertificateGenerator.createSelfSigned(
    {
      serialNumber,
      extensions,
      ...(starts.length > 0 && { name: `OU=starts ${starts.join(' ')}` }),
      notBefore: NOT_BEFORE,
      notAfter: NOT_AFTER,
      signingAlgorithm: ALGORITHM,
      keys: {
        publicKey: await subtle.importKey('spki', publicKey.rawData, ALGORITHM, true, ['verify']),
        privateKey: await subtle.importKey('pkcs8', pkcs8, ALGORITHM, false, ['sign']),
      },
    },
    webcrypto,
  )
  return { cert: certificate.toString('pem'), key }
}

/**
 * Returns the id of the peer that a certificate proves.
 * @throws Error when the certificate proves no peer.
 */
export async function verifyCertificate(raw: Uint8Array | undefined): Promise<PeerId> {
  if (raw === undefined) throw new Error('the peer sent no certificate')
  const certificate = new NativeCertificate(raw)
  const key = certificate.publicKey
  if (!certificate.checkIssued(certificate) || !certificate.verify(key))
    throw new Error('the certificate is not self-signed')
  const extension = new X509Certificate(new Uint8Array(raw)).getExtension(PEER_KEY_EXTENSION)
  if (extension === null) throw new Error('the certificate names no peer')
  const [peerKey, signature] = octetsOf(extension.value)
  const publicKey = publicKeyFromProtobuf(peerKey)
  const signed = Buffer.concat([SIGNED_PREFIX, key.export({ type: 'spki', format: 'der' })])
  if (!(await publicKey.verify(signed, signature)))
    throw new Error('the certificate is not signed by the peer that it names')
  return peerIdFromPublicKey(publicKey)
}

/** Returns the ids of the starts in the organisational unit of a certificate's subject. */
export function startsIn(unit: unknown): string[] {
  const [, ids] = /^starts ([0-9a-f]{1,16}(?: [0-9a-f]{1,16})*)$/.exec(String(unit)) ?? []
  return ids?.split(' ', STARTS_MAX) ?? []
}

/** Reads SignedKey of libp2p's TLS specification: a sequence of two octet strings. */
function octetsOf(value: ArrayBuffer): [Uint8Array, Uint8Array] {
  const { result } = fromBER(value)
  const parts = result instanceof Sequence ? result.valueBlock.value : []
  const [first, second] = parts
  if (parts.length !== 2 || !(first instanceof OctetString) || !(second instanceof OctetString))
    throw new Error('the certificate names its peer in an unknown form')
  return [first.valueBlock.valueHexView, second.valueBlock.valueHexView]
}
