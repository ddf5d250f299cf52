// @ts-check
/**
 * Runs Godwit from its bundle: the same program as main.ts, joined into few modules by packaging/bundler.ts. See
 * docs/internals/decisions/0020-bundle.md. JavaScript, because a process that has stripped types once keeps 17 MiB for that.
 *
 *   length of the index (4 bytes) | index (JSON) | the modules
 *
 * The file stays open, so a peer that loads a module after an upgrade of its files still gets that of its own version.
 */
const { closeSync, openSync, readSync, statSync } = process.getBuiltinModule('node:fs')
const { registerHooks } = process.getBuiltinModule('node:module')

/**
 * @typedef {object} Index
 * @property {[name: string, start: number, length: number][]} modules
 * @property {[path: string, stamp: string][]} sources The files whose change makes the bundle stale. None in a package.
 */

/** Where a package has its bundle, and where a checkout has. */
export const [PACKAGED, CACHED] = ['godwit.bundle', 'node_modules/.cache/godwit.bundle']
export const MAIN = 'godwit:/main.js'

const ROOT = `${import.meta.dirname}/..`
/** No such folder exists. From there Node finds the packages that are not in the bundle. */
const MODULES = new URL('../bundle/', import.meta.url).href

/** @param {string} path */
export function stampOf(path) {
  const stats = statSync(path, { throwIfNoEntry: false })
  return `${stats?.mtimeMs} ${stats?.size}`
}

/** @returns The modules that can now be imported; undefined if the bundle is missing, unreadable or stale. */
export const openBundle = () => openFile(PACKAGED) ?? openFile(CACHED)

/** @param {string} path */
function openFile(path) {
  let file
  try {
    file = openSync(`${ROOT}/${path}`, 'r')
    const indexBytes = read(file, 0, 4).readUInt32BE()
    /** @type {Index} */
    const { modules, sources } = JSON.parse(read(file, 4, indexBytes).toString())
    if (sources.every(([source, stamp]) => stampOf(`${ROOT}/${source}`) === stamp))
      return serveModules(file, 4 + indexBytes, modules)
  } catch {
    // The sources do the same work.
  }
  if (file !== undefined) closeSync(file)
  return undefined
}

/**
 * @param {number} file
 * @param {number} offset
 * @param {Index['modules']} modules
 */
function serveModules(file, offset, modules) {
  // Numbered, because names change with the content, and Node's compile cache keeps a file for each URL that it has seen.
  const urls = new Map(modules.map(([name], at) => [name, `${MODULES}${at}.js`]))
  const places = new Map(modules.map(([name, start, length]) => [urls.get(name), { start, length }]))
  registerHooks({
    resolve(name, context, next) {
      const url = urls.get(name)
      return url === undefined ? next(name, context) : { url, shortCircuit: true }
    },
    load(url, context, next) {
      const place = places.get(url)
      if (place === undefined) return next(url, context)
      const source = read(file, offset + place.start, place.length).toString('latin1')
      return { format: 'module', source, shortCircuit: true }
    },
  })
  return [...urls.keys()]
}

/**
 * @param {number} file
 * @param {number} position
 * @param {number} length
 */
function read(file, position, length) {
  const bytes = Buffer.allocUnsafe(length)
  if (readSync(file, bytes, { position }) < length) throw new Error('the bundle of Godwit is truncated')
  return bytes
}
