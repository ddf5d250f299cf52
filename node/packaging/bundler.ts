/**
 * `node bundler.ts [FOLDER]`: makes the bundle that node/bundle.js runs, for this checkout or for the package in a
 * folder. Code that the sources load with `import()` stays a separate module, and is still loaded on demand.
 */
import {
  accessSync,
  constants,
  globSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { isBuiltin } from 'node:module'
import { basename, dirname, join, relative } from 'node:path'
import { build, type Plugin } from 'esbuild'
import { CACHED, type Index, PACKAGED, stampOf } from '../bundle.js'
import { PROJECT } from './project.ts'
import { BUILT_PAGES, PAGE_SOURCES } from './pages.ts'

/** Packages that are not bundled because they look for native libraries beside their files. */
const NATIVE = ['classic-level', 'msgpackr-extract']
/** Packages that are not bundled because few hosts load them, and they would slow down the build. */
const RARE = ['aws4', 'cli-table3', 'nodemailer', 'socks', 'webtorrent', 'ws']
/** Tables of packages that Godwit never reads, and that every peer would load: zod's translations, and the keys for kad-dht's refresh. */
const UNUSED = /\/zod\/v4\/locales\/index\.js$|\/kad-dht\/.*\/generated-prefix-list\.js$/
/**
 * The files besides the sources whose change makes a bundle stale. npm writes .package-lock.json whenever it changes a
 * package.
 */
const TOOLS = [
  'node/bundle.js',
  'node/packaging/bundler.ts',
  'node/packaging/pages.ts',
  'package.json',
  'node_modules/.package-lock.json',
]
/** Defines `require` in each module of the bundle, for CommonJS packages. */
const REQUIRE = `const require=(id)=>process.getBuiltinModule(id)??process.getBuiltinModule('module').createRequire(import.meta.url)(id);`

/** @param folder Has the compiled sources and their packages. */
async function bundlePackage(folder: string): Promise<void> {
  write(join(folder, PACKAGED), await modulesOf(folder, 'node/main.js', () => {}), [])
}

async function bundleCheckout(): Promise<void> {
  // Fail early if the bundle cannot be written. Otherwise each start of a peer would build it in vain.
  accessSync(join(PROJECT, 'node_modules'), constants.W_OK)
  const sources: Index['sources'] = []
  const note = (path: string): void => void sources.push([path, stampOf(join(PROJECT, path))])
  TOOLS.forEach(note)
  globSync(PAGE_SOURCES, { cwd: PROJECT }).forEach(note)
  write(join(PROJECT, CACHED), await modulesOf(PROJECT, 'node/main.ts', note), sources)
}

type Module = { readonly name: string; readonly text: string }

async function modulesOf(root: string, entry: string, willRead: (path: string) => void): Promise<Module[]> {
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: [entry],
    outdir: 'bundle',
    publicPath: 'godwit:',
    write: false,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    mainFields: ['module', 'main'],
    external: [...NATIVE, ...RARE],
    banner: { js: REQUIRE },
    // Names are not minified, so that stack traces stay readable.
    minifyWhitespace: true,
    // The licences are in the folders of the packages, so the bundle omits them.
    legalComments: 'none',
    logLevel: 'silent',
    plugins: [ownSources(root, willRead), unusedTables, latePackages, builtins],
  })
  return outputFiles.map(({ path, text }) => ({ name: `godwit:/${basename(path)}`, text: ascii(text) }))
}

/**
 * The plugin that loads Godwit's sources. It keeps `import.meta` pointing at the source file, because a source finds
 * scripts, threads and pages beside itself.
 */
const ownSources = (root: string, willRead: (path: string) => void): Plugin => ({
  name: 'own sources',
  setup(bundler) {
    bundler.onLoad({ filter: /\.[jt]s$/, namespace: 'file' }, ({ path }) => {
      const source = relative(root, path)
      if (source.includes('node_modules/')) return undefined
      willRead(source)
      const page = BUILT_PAGES[source.replace(/\.ts$/, '')]
      if (page !== undefined) return { contents: page() }
      const fromRoot = (to: string): string => `require('path').join(import.meta.dirname, '../${to}')`
      const meta: Record<string, string> = {
        url: `new URL('../${source}', import.meta.url).href`,
        filename: fromRoot(source),
        dirname: fromRoot(dirname(source)),
      }
      const contents = readFileSync(path, 'utf8')
        .replaceAll(/import\.meta\.(\w+)/g, (text, key: string) => meta[key] ?? text)
        // Both imports give the same object, but esbuild tree-shakes zod only with a namespace import.
        .replace(/^import \{ z \} from/m, 'import * as z from')
      return { contents, loader: 'default' }
    })
  },
})

const unusedTables: Plugin = {
  name: 'unused tables',
  setup: (bundler) => bundler.onLoad({ filter: UNUSED }, () => ({ contents: 'export default undefined' })),
}

/**
 * For `import()` of a CommonJS package, esbuild gives only the default export. This plugin adds the named exports that
 * Node would give.
 */
const latePackages: Plugin = {
  name: 'late packages',
  setup(bundler) {
    bundler.onResolve({ filter: /^[@a-z]/ }, ({ kind, path, resolveDir }) =>
      kind === 'dynamic-import' && !isBuiltin(path) && ![...NATIVE, ...RARE].includes(path)
        ? { path, namespace: 'late', pluginData: resolveDir }
        : undefined,
    )
    bundler.onLoad({ filter: /./, namespace: 'late' }, async ({ path, pluginData }) => {
      const names = Object.keys((await import(path)) as object).filter((name) => /^\w+$/.test(name))
      return { contents: `export { ${names.join()} } from '${path}'`, resolveDir: pluginData as string }
    })
  },
}

/**
 * This plugin loads Node's modules as `require` does. `import` reads all lazy properties of a module, which for
 * node:http loads a second HTTP client.
 */
const builtins: Plugin = {
  name: 'builtins',
  setup(bundler) {
    bundler.onResolve({ filter: /^(node:.*|[a-z_]+)$/ }, ({ kind, path }) =>
      kind === 'import-statement' && isBuiltin(path)
        ? { path, namespace: 'builtin', sideEffects: false }
        : undefined,
    )
    bundler.onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => {
      const names = Object.keys(process.getBuiltinModule(path) ?? {})
      const all = `process.getBuiltinModule('${path}')`
      const pure = (value: string): string => `/* @__PURE__ */ (() => ${value})()`
      const named = names.map((name) => `export const ${name} = ${pure(`${all}.${name}`)}`)
      return { contents: [`export default ${pure(all)}`, ...named].join('\n') }
    })
  },
}

/**
 * Escapes the non-ASCII characters that esbuild leaves in regular expressions. V8 keeps each module's text in memory,
 * with two bytes for every character if any character needs two.
 */
const ascii = (text: string): string =>
  text.replaceAll(/[\u0080-\uffff]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`)

/** Writes the bundle atomically, because several peers may start at once, and the power may fail. */
function write(path: string, modules: readonly Module[], sources: Index['sources']): void {
  const index: Index = { modules: [], sources }
  let start = 0
  for (const { name, text } of modules) {
    index.modules.push([name, start, text.length])
    start += text.length
  }
  const head = ascii(JSON.stringify(index))
  const bytes = Buffer.from(`    ${head}${modules.map(({ text }) => text).join('')}`)
  bytes.writeUInt32BE(head.length)
  const draft = `${path}.${process.pid}`
  mkdirSync(dirname(path), { recursive: true })
  try {
    writeFileSync(draft, bytes, { flush: true })
    renameSync(draft, path)
  } finally {
    rmSync(draft, { force: true })
  }
}

const [folder] = process.argv.slice(2)
await (folder === undefined ? bundleCheckout() : bundlePackage(realpathSync(folder)))
