/**
 * Makes this thread trust the CA certificates of the host, instead of those that come with Node. Peers and operators are not
 * affected: they prove keys, not names.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import type { WebSettings } from './host-settings.ts'
import { SettingError } from './proxies.ts'

const PEM = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g
/** The pattern of the hashed file names under which OpenSSL looks up certificates in a folder. */
const HASHED = /^[0-9a-f]{8}\.\d+$/

let trusted: string | undefined

/**
 * Makes the host's CA certificates the default for TLS. Call it before each TLS connection. Node reads the system's
 * store only once.
 * @throws SettingError
 */
export function trustHostCertificates(settings: WebSettings): void {
  const named = namedCertificates(settings)
  if (named.join() === trusted) return
  const system = getCACertificates('system')
  // A container may have no system certificate store, so Node's bundled certificates are the fallback.
  const usual = system.length > 0 ? system : getCACertificates('bundled')
  setDefaultCACertificates([...new Set([...usual, ...getCACertificates('extra'), ...named])])
  trusted = named.join()
}

function namedCertificates(settings: WebSettings): string[] {
  const variable = settings['CURL_CA_BUNDLE'] ? 'CURL_CA_BUNDLE' : 'SSL_CERT_FILE'
  const file = settings[variable] ?? ''
  const inFile = file === '' ? [] : certificatesIn(file)
  if (file !== '' && inFile.length === 0)
    throw new SettingError(
      `${variable} names ${file}, which cannot be read or has no certificate in PEM form`,
    )
  const folders = (settings['SSL_CERT_DIR'] ?? '').split(':')
  return [...inFile, ...folders.flatMap(hashedFilesIn).flatMap(certificatesIn)]
}

function certificatesIn(file: string): string[] {
  try {
    return (readFileSync(file, 'latin1').match(PEM) ?? []).map((pem) => pem.replaceAll(/\r\n?/g, '\n'))
  } catch {
    return []
  }
}

function hashedFilesIn(folder: string): string[] {
  try {
    return readdirSync(folder).flatMap((name) => (HASHED.test(name) ? [join(folder, name)] : []))
  } catch {
    return []
  }
}
