/**
 * `npm run repository`: adds Godwit's Debian packages to a signed apt repository in a folder, which any web server can serve.
 *
 *   godwit.sources   the one file that a host needs: the address and the public key
 *   godwit.asc       the public key alone
 *   pool/            every package that was ever added
 *   dists/stable/    the index of each architecture, and InRelease, which signs the indexes
 *
 * The folder is a valid repository at every moment. Packages and indexes are added under new names, and InRelease is replaced last.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, readlinkSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { PROJECT, run } from './project.ts'
import {
  type DebianPackage,
  isOlder,
  readPackages,
  refuse,
  requirePrograms,
  runScript,
  typedPath,
} from './script.ts'

const USAGE = `usage: npm run repository -- --key KEY --url URL [--to FOLDER] [PACKAGE.deb...]

  --key KEY     the mail address or fingerprint of the GnuPG key that signs the repository
  --url URL     the address at which hosts will find the folder
  --to FOLDER   the repository, which keeps its earlier packages (default: dist/repository)
  PACKAGE.deb   the packages to add (default: all Debian packages in dist/)`

const ARCHS = ['amd64', 'arm64']
const SUITE = 'stable'
const RELEASE_FIELDS = {
  Origin: 'Godwit',
  Label: 'Godwit',
  Suite: SUITE,
  Codename: SUITE,
  Components: 'main',
  Architectures: ARCHS.join(' '),
}
/** GnuPG may wait for a passphrase, or for a touch of a hardware key. */
const SIGN_MS = 300_000
const CREATE_KEY = "gpg --quick-generate-key 'Godwit packages <packages@example.org>' ed25519 sign never"

runScript('repository', USAGE, () => {
  const { values, positionals } = parseArgs({
    options: { key: { type: 'string' }, url: { type: 'string' }, to: { type: 'string' } },
    allowPositionals: true,
  })
  if (!values.key) refuse(`name the signing key with --key; to create a key, run: ${CREATE_KEY}`)
  const url = checkedUrl(values.url)
  const folder = typedPath(values.to ?? join(PROJECT, 'dist/repository'))
  requirePrograms({ 'apt-ftparchive': 'apt-utils', gpg: 'gnupg' })
  const key = findSigningKey(values.key)
  checkSameKey(folder, key)
  const added = readPackages(positionals).filter((each) => isNewTo(folder, each))
  // A wrong passphrase must end the script before it has changed the folder.
  sign('', key)

  for (const each of added) replace(poolPath(folder, each), readFileSync(each.file))
  const indexes = ARCHS.map((arch) => writeIndex(folder, arch))
  const release = sign(releaseOf(folder), key)
  const publicKey = run('gpg', ['--armor', '--export-options', 'export-minimal', '--export', key])
  replace(join(folder, 'godwit.asc'), publicKey)
  replace(join(folder, 'godwit.sources'), sourcesOf(url, publicKey))
  replace(join(folder, 'dists', SUITE, 'InRelease'), release)
  console.log([...indexes, `${folder} is signed with ${key}; serve it at ${url}`].join('\n'))
})

function checkedUrl(text = ''): string {
  const url = URL.parse(text)
  if (url === null || !['http:', 'https:', 'file:'].includes(url.protocol) || url.search + url.hash !== '')
    refuse('name the address of the repository, such as --url https://packages.example.org/godwit')
  return url.href
}

/** @returns The fingerprint of the only secret key that has this name and can sign. */
function findSigningKey(name: string): string {
  const listed = spawnSync('gpg', ['--batch', '--with-colons', '--list-secret-keys', '--', name], {
    encoding: 'utf8',
    timeout: SIGN_MS,
  })
  const [key, other] = signingKeysIn(listed.stdout)
  if (key === undefined)
    refuse(`GnuPG has no valid secret key "${name}" that can sign; to create a key, run: ${CREATE_KEY}`)
  if (other !== undefined) refuse(`"${name}" matches several keys; name a fingerprint, such as ${key}`)
  return key
}

/** Reads GnuPG's listing. The twelfth field of a key has an S if the key or a subkey can sign, and has not expired. */
function signingKeysIn(listing: string): string[] {
  const keys = listing.matchAll(/^sec:(?:[^:]*:){10}[^:]*S.*\nfpr:+(\w+)/gm)
  return [...keys].map(([, fingerprint = '']) => fingerprint)
}

/** Hosts trust only the key that they got with godwit.sources, so another key would end their updates. */
function checkSameKey(folder: string, key: string): void {
  const published = join(folder, 'godwit.asc')
  if (!existsSync(published)) return
  if (run('gpg', ['--batch', '--with-colons', '--show-keys', published]).includes(`:${key}:`)) return
  refuse(
    `${folder} is signed with another key. To change the key, delete ${published}, and give each host the new godwit.sources`,
  )
}

/** A published version never changes, because hosts that have installed it would not notice the change. */
function isNewTo(folder: string, debianPackage: DebianPackage): boolean {
  const { arch, file, version } = debianPackage
  if (!ARCHS.includes(arch))
    refuse(`${file} is for ${arch}, and the repository serves ${ARCHS.join(' and ')}`)
  const published = poolPath(folder, debianPackage)
  if (!existsSync(published)) return true
  if (readFileSync(published).equals(readFileSync(file))) return false
  refuse(`the repository has version ${version} with other content than ${file}; build a new commit instead`)
}

function poolPath(folder: string, { arch, version }: DebianPackage): string {
  return join(folder, 'pool', `godwit_${version}_${arch}.deb`)
}

/** @returns A line that says which version the hosts of this architecture get. */
function writeIndex(folder: string, arch: string): string {
  const index = run('apt-ftparchive', ['--arch', arch, 'packages', 'pool'], { cwd: folder })
  replace(join(folder, 'dists', SUITE, 'main', `binary-${arch}`, 'Packages'), index)
  const versions = [...index.matchAll(/^Version: (.+)$/gm)].map(([, version = '']) => version)
  if (versions.length === 0) return `${arch}: no package`
  const newest = versions.reduce((a, b) => (isOlder(a, b) ? b : a))
  return `${arch}: apt installs ${newest}; earlier versions: ${versions.length - 1}`
}

/** DoByHash also stores each index under its hash, so that a cached InRelease still finds the indexes that it signs. */
function releaseOf(folder: string): string {
  const fields = Object.entries(RELEASE_FIELDS).map(([name, value]) => `Release::${name}=${value}`)
  const options = ['DoByHash=true', ...fields].flatMap((option) => ['-o', `APT::FTPArchive::${option}`])
  return run('apt-ftparchive', [...options, 'release', join(folder, 'dists', SUITE)])
}

function sign(text: string, key: string): string {
  // GnuPG reads the text from its standard input, so it must be told the terminal on which it can ask for a passphrase.
  const terminal = process.stdin.isTTY ? { GPG_TTY: readlinkSync('/proc/self/fd/0') } : {}
  return run('gpg', ['--batch', '--local-user', key, '--digest-algo', 'SHA512', '--clearsign'], {
    env: { ...terminal, ...process.env },
    input: text,
    timeout: SIGN_MS,
  })
}

/** A field of several lines indents each line, and has a dot in place of an empty line. */
function sourcesOf(url: string, publicKey: string): string {
  const lines = publicKey.trim().split('\n')
  return `Types: deb
URIs: ${url}
Suites: ${SUITE}
Components: main
Signed-By:
${lines.map((line) => ` ${line || '.'}`).join('\n')}
`
}

/** Writes a file so that a web server never serves half of it. */
function replace(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(`${path}.part`, content, { flush: true })
  renameSync(`${path}.part`, path)
}
