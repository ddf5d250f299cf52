/** Pulls an image from a registry with skopeo. A tag is looked up once; all else is asked for by its digest. */
import { type FileHandle, mkdir, open, readdir, stat, unlink, writeFile } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import { REGISTRY_SILENT_MS } from '../../../protocols/limits.ts'
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { proxyFor } from '../../../protocols/web/proxies.ts'
import {
  type ContainerTerms,
  parseReference,
  REFERENCE_FORM,
  type RegistryLogin,
} from '../../images/container-source.ts'
import { blobBytes, DOCUMENT_BYTES_MAX, refusal } from '../../images/oci.ts'
import { digestOf, findManifest, type Unpacked, unpackLayers } from './layers.ts'
import { PASSED_FILE, type Workspace } from './workspace.ts'

type OnPulled = (doneBytes: number, totalBytes: number) => void

const PULLED = 'pulled'
const PROGRESS_MS = 500

/** Hints for the operator, each with a pattern that matches an error message of skopeo. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/HTTP response to HTTPS/, '--insecure allows plain HTTP'],
  [/x509:/, '--ca names a file with the certificate of its CA'],
  [
    /unauthorized|authentication required|denied|invalid username/i,
    'check the name, and log in with docker, podman or --username',
  ],
  [/Source image rejected/, "/etc/containers/policy.json of the peer's host decides what it takes"],
  [/manifest unknown|name unknown/, 'the registry has no such name, tag or digest'],
]

export async function pull(
  work: Workspace,
  source: string,
  terms: ContainerTerms,
  onPulled: OnPulled,
): Promise<Unpacked> {
  const reference = parseReference(source)
  if (reference === undefined) throw new GodwitError({ code: 'USAGE', why: REFERENCE_FORM })
  const { host, repository, version } = reference
  const refused = (why: string): GodwitError => new GodwitError({ code: 'SOURCE_REFUSED', source, why })
  const failure = (said: string): GodwitError => {
    const hint = HINTS.find(([words]) => words.test(said))?.[1]
    return refused(
      `${said.replace(/^Error parsing image name "[^"]*": /, '')}${hint === undefined ? '' : `; ${hint}`}`,
    )
  }
  await using auth = await authFile(work, host, terms.login)
  const flags = await flagsOf(work, terms)
  using watch = new Watch(work, onPulled, refused)
  const tool = { env: environment(host, refused), fd: auth.fd, failure, signal: watch.signal }
  const inspect = (at: string): Promise<Buffer> =>
    work.run(
      ['skopeo', 'inspect', '--raw', ...flags.map((flag) => `--${flag}`), `docker://${repository}${at}`],
      tool,
    )
  const top = await inspect(version)
  const digest = version.startsWith('@') ? version.slice(1) : digestOf(top)
  if (digest === terms.unless) throw new GodwitError({ code: 'NAME_TAKEN', what: 'image', name: source })
  const manifest = await findManifest(
    digest,
    async (each) => (each === digest ? top : inspect(`@${each}`)),
    terms.arch,
  )
  watch.totalBytes = blobBytes(manifest)
  await work.needs(watch.totalBytes)
  const ends = [`docker://${repository}@${manifest.digest}`, `dir:${PULLED}`]
  await work.run(
    ['skopeo', '--tmpdir=.', 'copy', '--quiet', ...flags.map((flag) => `--src-${flag}`), ...ends],
    tool,
  )
  watch.finish()
  return { ...(await unpackLayers(work, { folder: PULLED, path: '.' }, manifest, terms.arch)), digest }
}

/**
 * Writes the registry login to an open file for skopeo. The file is unlinked before the password is written, so a crash
 * leaves no password behind.
 */
async function authFile(
  work: Workspace,
  host: string,
  login: RegistryLogin | undefined,
): Promise<FileHandle> {
  const file = await open(work.path('auth'), 'w', 0o600)
  try {
    await unlink(work.path('auth'))
    const entry = login && {
      auth: Buffer.from(`${login.user}:${login.password}`).toString('base64'),
      identitytoken: login.identityToken,
    }
    await file.writeFile(JSON.stringify({ auths: { [host]: entry } }))
    return file
  } catch (error) {
    await file.close()
    throw error
  }
}

/**
 * Returns skopeo's flags for TLS and login. Without a login it passes `no-creds`, so that a caller never uses the
 * stored logins of this host's root.
 */
async function flagsOf(work: Workspace, { ca, insecure = false, login }: ContainerTerms): Promise<string[]> {
  const flags = [`tls-verify=${!insecure}`, login === undefined ? 'no-creds' : `authfile=${PASSED_FILE}`]
  if (ca === undefined) return flags
  await mkdir(work.path('certificates'))
  await writeFile(work.path('certificates/ca.crt'), ca)
  return [...flags, 'cert-dir=certificates']
}

/**
 * Returns the host's proxy and CA settings as environment variables for skopeo. Go programs know neither `all_proxy`
 * nor curl's defaults.
 */
function environment(host: string, refused: (why: string) => GodwitError): NodeJS.ProcessEnv {
  const settings = webSettings()
  const proxyOf = (kind: string): string | undefined => {
    // `no_proxy` is ignored here and left to skopeo, because layers may come from other servers than the registry.
    const proxy = proxyFor(new URL(`${kind}://${host}`), { ...settings, no_proxy: '', NO_PROXY: '' })
    if (proxy === undefined) return undefined
    const login =
      proxy.user === '' ? '' : `${encodeURIComponent(proxy.user)}:${encodeURIComponent(proxy.password)}@`
    return `${proxy.scheme.replace('socks5h', 'socks5')}://${login}${proxy.hostname}:${proxy.port}`
  }
  try {
    return {
      HTTP_PROXY: proxyOf('http'),
      HTTPS_PROXY: proxyOf('https'),
      NO_PROXY: (settings['no_proxy'] || settings['NO_PROXY'])?.replaceAll(/\s+/g, ','),
      SSL_CERT_FILE: settings['CURL_CA_BUNDLE'] || settings['SSL_CERT_FILE'],
      SSL_CERT_DIR: settings['SSL_CERT_DIR'],
    }
  } catch (error) {
    throw refused((error as Error).message)
  }
}

/**
 * Counts the bytes that skopeo has written. Aborts skopeo if the registry stops sending, or sends more than the
 * manifest says.
 */
class Watch {
  totalBytes = 0
  readonly signal: AbortSignal
  readonly #onPulled: OnPulled
  readonly #timers: NodeJS.Timeout[]

  constructor(work: Workspace, onPulled: OnPulled, refused: (why: string) => GodwitError) {
    const abort = new AbortController()
    const silence = setTimeout(
      () => abort.abort(refused(`it sent nothing for ${REGISTRY_SILENT_MS / 1_000} s`)),
      REGISTRY_SILENT_MS,
    )
    let doneBytes = 0
    const count = (bytes: number): void => {
      if (bytes <= doneBytes || this.#timers.length === 0) return
      doneBytes = bytes
      silence.refresh()
      if (bytes > this.totalBytes + DOCUMENT_BYTES_MAX)
        abort.abort(refusal('its layers are larger than its manifest says'))
      else if (bytes < this.totalBytes) onPulled(bytes, this.totalBytes)
    }
    this.signal = AbortSignal.any([work.signal, abort.signal])
    this.#onPulled = onPulled
    // Errors in counting are ignored, because skopeo renames its files meanwhile.
    this.#timers = [silence, setInterval(() => void bytesIn(work).then(count, () => {}), PROGRESS_MS)]
  }

  finish(): void {
    this[Symbol.dispose]()
    this.#onPulled(this.totalBytes, this.totalBytes)
  }

  [Symbol.dispose](): void {
    for (const timer of this.#timers.splice(0)) clearTimeout(timer)
  }
}

async function bytesIn(work: Workspace): Promise<number> {
  let bytes = 0
  for (const name of await readdir(work.path(PULLED))) bytes += (await stat(work.path(PULLED, name))).size
  return bytes
}
