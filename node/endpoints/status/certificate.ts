/**
 * Loads the TLS certificate of the status endpoint. Its files are checked every few seconds, so a renewed certificate
 * is used without a restart. While the files are invalid, the last good certificate stays in use, and `problem` reports
 * the fault. Invalid files never keep a peer from running.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { describeFailure, failureOf, GodwitError } from '../../../protocols/errors.ts'

export type CertificateFiles = {
  readonly certFile: string
  readonly keyFile: string
  /** The interval between two checks of the certificate and key files. */
  readonly lookMs?: number
}
export type Pair = { readonly cert: string; readonly key: string }

type Ports = {
  readonly files: CertificateFiles
  /** Is called with each new pair of certificate and key. */
  readonly use: (pair: Pair) => void
  /** Is called when the certificate's problem changes. An empty text means that there is no problem. */
  readonly problem: (text: string) => void
}

/**
 * The default interval between checks of the certificate files, and so the delay until a renewed certificate is used. A
 * check costs two `stat` calls.
 */
const LOOK_MS = 5_000
/** The largest PEM file that is accepted. A certificate with its chain has a few KiB. */
const FILE_BYTES_MAX = 1024 * 1024

export function keepCertificate({ files, problem, use }: Ports): { stop(): void } {
  let seen = ''
  let current: X509Certificate | undefined
  let reported = ''
  const look = (): void => {
    let wrong = ''
    try {
      const version = [files.certFile, files.keyFile].map(versionOf).join()
      if (version !== seen) {
        const pair = readPair(files)
        use(pair)
        current = new X509Certificate(pair.cert)
        seen = version
      }
    } catch (error) {
      wrong = describeFailure(failureOf(error))
    }
    if (wrong === '' && current !== undefined) wrong = outOfDate(current, files.certFile, Date.now())
    if (wrong === reported) return
    reported = wrong
    problem(wrong)
  }
  look()
  const timer = setInterval(look, files.lookMs ?? LOOK_MS)
  timer.unref()
  return { stop: () => clearInterval(timer) }
}

/** Returns a text that changes whenever the file does. It follows symbolic links, because renewals replace them. */
function versionOf(path: string): string {
  const { ino, mtimeMs, size } = statSync(path)
  return `${ino} ${mtimeMs} ${size}`
}

const wrong = (path: string, why: string): never => {
  throw new GodwitError({ code: 'CERTIFICATE', path, why })
}

/**
 * Reads and validates the certificate and its key.
 * @throws GodwitError CERTIFICATE or IO, which name the file.
 */
export function readPair({ certFile, keyFile }: CertificateFiles): Pair {
  const cert = readPem(certFile)
  const key = readPem(keyFile)
  if (!cert.includes('-----BEGIN CERTIFICATE-----'))
    wrong(
      certFile,
      /PRIVATE KEY-----/.test(cert)
        ? 'it has a private key and no certificate'
        : 'it has no certificate in PEM form',
    )
  if (!/-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(key))
    wrong(
      keyFile,
      certFile === keyFile
        ? 'it has no private key; name its file in http.keyFile'
        : 'it has no private key in PEM form',
    )
  const certificate = parsed(certFile, () => new X509Certificate(cert))
  const secret = privateKeyOf(keyFile, key)
  if (!certificate.checkPrivateKey(secret))
    wrong(certFile, `its first certificate does not belong to the key in ${keyFile}`)
  return { cert, key }
}

function privateKeyOf(path: string, pem: string): KeyObject {
  if (/ENCRYPTED/.test(pem)) return wrong(path, 'the key has a passphrase; openssl pkey removes it')
  return parsed(path, () => createPrivateKey(pem))
}

function parsed<T>(path: string, parse: () => T): T {
  try {
    return parse()
  } catch {
    return wrong(path, 'it is damaged')
  }
}

/** Reads a PEM file and strips a byte order mark, which editors on Windows add and OpenSSL does not skip. */
function readPem(path: string): string {
  if (statSync(path).size > FILE_BYTES_MAX) wrong(path, 'it is too large')
  return readFileSync(path, 'utf8').replace(/^\uFEFF/, '')
}

function outOfDate({ validFrom, validTo }: X509Certificate, path: string, nowMs: number): string {
  const from = new Date(validFrom)
  const to = new Date(validTo)
  const why =
    nowMs > to.getTime()
      ? `it expired at ${to.toISOString()}`
      : nowMs < from.getTime()
        ? `it is valid from ${from.toISOString()}, and the clock of this host shows ${new Date(nowMs).toISOString()}`
        : ''
  return why === '' ? '' : describeFailure({ code: 'CERTIFICATE', path, why })
}
