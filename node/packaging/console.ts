/** Bundles the page of `godwit ui` with its libraries. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildSync } from 'esbuild'

const ROOT = join(import.meta.dirname, '../..')
const PAGE = 'node/console/page'

const read = (...path: string[]): string => readFileSync(join(ROOT, ...path), 'utf8')

/** Returns the text of each file by its name. */
export function buildConsole(): Record<string, string> {
  const { metafile, outputFiles } = buildSync({
    absWorkingDir: ROOT,
    entryPoints: [`${PAGE}/main.tsx`, `${PAGE}/styles/console.css`],
    outdir: 'console',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    legalComments: 'none',
    metafile: true,
  })
  const textOf = (suffix: string): string => outputFiles.find(({ path }) => path.endsWith(suffix))?.text ?? ''
  // Packages do not contain the folders of these libraries, so their licences go with the bundle.
  const libraries = Object.keys(metafile.inputs).flatMap(
    (path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
  )
  const licences = [...new Set(libraries)].map(
    (folder) => `${folder.replace(/.*node_modules\//, '')}\n\n${read(folder, 'LICENSE')}`,
  )
  return {
    'index.html': read(PAGE, 'index.html'),
    'console.js': `// The licences of the libraries in this file are in licences.txt.\n${textOf('.js')}`,
    'console.css': textOf('.css'),
    'licences.txt': licences.join('\n\n'),
  }
}
