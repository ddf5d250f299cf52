/** Copies npm packages with all their dependencies, leaving out the files that a peer on Linux never reads. */
import { copyFileSync, existsSync, globSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { platformPackage } from './platform-packages.ts'
import { type Arch, PROJECT, readJson } from './project.ts'

/** Packages that are not copied, because modules of migration/webtorrent/ replace them before anything loads them. */
const REPLACED = new Set(['webrtc-polyfill', 'utp-native', 'bencode', 'cross-fetch-ponyfill'])

/**
 * Matches the files that Node can load. Everything else in a package is for its developers, TypeScript or other
 * programs.
 */
const LOADED = /\.([cm]?js|json|node)$/
/**
 * Matches tests, docs, browser builds and the like. Folders match only at the top of a package, because deeper folders
 * with these names may hold code, as yaml/dist/doc does.
 */
const NEVER_LOADED =
  /^(tests?|__tests__|docs?|examples?|bench(mark)?s?|coverage|\.[^/]+)\/|\.min\.js$|\.chromeapp\.js$|\.bc\.js$/
/**
 * Matches the CommonJS duplicates in OpenTelemetry's packages, which are loaded only with `import`. `api` keeps both
 * forms, because prom-client loads it with `require`.
 */
const SECOND_FORM = /\/@opentelemetry\/(?!api\/).*\.cjs$/
const LICENCE = /^(licen[cs]e|copying|notice|copyright)[^/]*$/i

type Manifest = {
  readonly name: string
  readonly version: string
  readonly license?: string
  readonly author?: string | { readonly name: string }
  readonly cpu?: readonly string[] | string
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalDependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>
}

/** Copies the packages into node_modules of `folder`, and writes a list of their licences beside it. */
export function copyPackages(names: readonly string[], folder: string, archs: readonly Arch[]): void {
  const found = new Map<string, Manifest>()
  for (const name of names) follow(name, PROJECT, archs, found)
  const licences = [...found].map(([path, manifest]) => {
    const to = join(
      folder,
      'node_modules',
      relative(join(PROJECT, 'node_modules'), inModules(path, manifest)),
    )
    return licenceLine(manifest, copyPackage(path, to, archs))
  })
  writeFileSync(join(folder, 'THIRD-PARTY-LICENSES'), `${HEADING}${licences.sort().join('')}\n${MIT}`)
}

/**
 * Returns the path that a package would have in node_modules. A package for another architecture is downloaded to a
 * different folder.
 */
const inModules = (path: string, { name }: Manifest): string =>
  path.startsWith(join(PROJECT, 'node_modules')) ? path : join(PROJECT, 'node_modules', name)

function follow(name: string, from: string, archs: readonly Arch[], found: Map<string, Manifest>): void {
  if (REPLACED.has(name)) return
  const path = installed(name, from)
  if (path === undefined || found.has(path)) return
  const manifest = readJson<Manifest>(join(path, 'package.json'))
  if (manifest.cpu !== undefined && !archs.some((arch) => manifest.cpu?.includes(arch))) return
  found.set(path, manifest)
  const {
    dependencies = {},
    optionalDependencies = {},
    peerDependencies = {},
    peerDependenciesMeta,
  } = manifest
  const peers = Object.keys(peerDependencies).filter(
    (each) => peerDependenciesMeta?.[each]?.optional !== true,
  )
  for (const each of [...Object.keys({ ...dependencies, ...optionalDependencies }), ...peers])
    follow(each, path, archs, found)
  for (const each of Object.keys(optionalDependencies)) {
    const arch = archs.find((one) => each.endsWith(`-linux-${one}`))
    if (arch === undefined || installed(each, path) !== undefined) continue
    const other = platformPackage(each)
    found.set(other, readJson<Manifest>(join(other, 'package.json')))
  }
}

/** Returns the folder in which Node would find the package when it is imported from `from`. */
function installed(name: string, from: string): string | undefined {
  for (let folder = from; folder.startsWith(PROJECT); folder = dirname(folder)) {
    const path = join(folder, 'node_modules', name)
    if (existsSync(join(path, 'package.json'))) return path
  }
  return undefined
}

/** @returns The name of the package's licence file, or '' if it has none. */
function copyPackage(from: string, to: string, archs: readonly Arch[]): string {
  const files = globSync('**/*', { cwd: from, exclude: (path) => path === 'node_modules' })
  const licence = files.find((file) => LICENCE.test(file))
  for (const file of files) {
    const isText = LICENCE.test(basename(file)) || (licence === undefined && /^readme(\.md)?$/i.test(file))
    if (!isText && !(LOADED.test(file) && !NEVER_LOADED.test(file) && runsOn(archs, join(to, file)))) continue
    if (SECOND_FORM.test(join(to, file)) || !statSync(join(from, file)).isFile()) continue
    mkdirSync(dirname(join(to, file)), { recursive: true })
    copyFileSync(join(from, file), join(to, file))
  }
  return licence ?? ''
}

/** Whether a native library is built for glibc on one of `archs`. Returns true for all other files. */
const runsOn = (archs: readonly Arch[], path: string): boolean =>
  !path.endsWith('.node') ||
  (archs.some((arch) => path.includes(`linux-${arch}/`)) &&
    !path.includes('.musl.') &&
    !path.includes('.abi'))

const HEADING = `Godwit contains these npm packages. The licence of each is in its folder below node_modules. Where a package brings no
text, its README.md names the licence: the text of Apache-2.0 is in LICENSE, that of MIT at the end of this file.

`

function licenceLine({ name, version, license, author }: Manifest, file: string): string {
  const by = typeof author === 'object' ? author.name : author
  const where = file === '' ? `no text${by === undefined ? '' : `; by ${by}`}` : file
  return `${name} ${version}: ${license ?? 'see its licence'} (${where})\n`
}

const MIT = `The MIT License

Permission is hereby granted, free of charge, to any person obtaining a copy of this software and associated documentation
files (the "Software"), to deal in the Software without restriction, including without limitation the rights to use, copy,
modify, merge, publish, distribute, sublicense, and/or sell copies of the Software, and to permit persons to whom the
Software is furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all copies or substantial portions of the
Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT NOT LIMITED TO THE
WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR
COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE,
ARISING FROM, OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.
`
