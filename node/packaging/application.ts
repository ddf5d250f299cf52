/**
 * Makes the folder that every package of Godwit contains. It has the sources as JavaScript, because Node strips no
 * types below a node_modules folder. It also has the npm packages that the sources import, because `overrides` act only
 * in a checkout. The bundle is made of both, while threads and the simulator run the unbundled files. The folder needs
 * no install script and no registry.
 */
import assert from 'node:assert/strict'
import { copyFileSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { commit } from '../base/commit.ts'
import { copyPackages } from './packages.ts'
import { about, type Arch, PROJECT, run, toJson } from './project.ts'
import { BUILT_PAGES } from './pages.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'

const FOLDERS = '{protocols,storage,migration,node,simulator}'
/** Matches the files that only a checkout needs, such as the sources of the web pages. */
const LEFT_OUT = /^node\/(packaging\/|setup\.mjs$|(endpoints\/status|cli\/ui)\/page\/)/
const COMPILED = /\.(ts|js|mjs)$/

/** @param archs The architectures whose native libraries the folder gets. */
export function makeApplication(folder: string, archs: readonly Arch[]): void {
  rmSync(folder, { recursive: true, force: true })
  run('tsc', ['-p', join(import.meta.dirname, 'tsconfig.json'), '--outDir', folder])
  assert(existsSync(join(folder, 'node/main.js')), 'the compiler has written nothing')
  // The compiler follows the import by which a checkout builds the console.
  rmSync(join(folder, 'node/packaging'), { recursive: true, force: true })
  for (const file of globSync(`${FOLDERS}/**/*.*`, { cwd: PROJECT })) {
    if (COMPILED.test(file) || LEFT_OUT.test(file)) continue
    mkdirSync(dirname(join(folder, file)), { recursive: true })
    copyFileSync(join(PROJECT, file), join(folder, file))
  }
  for (const [path, text] of Object.entries(BUILT_PAGES)) writeFileSync(join(folder, `${path}.js`), text())
  copyFileSync(join(PROJECT, 'LICENSE'), join(folder, 'LICENSE'))
  writeFileSync(
    join(folder, 'package.json'),
    toJson({ ...about(), type: 'module', commit: commit(), featureLevel: FEATURE_LEVEL }),
  )
  copyPackages(importedBy(folder), folder, archs)
  run(process.execPath, [join(import.meta.dirname, 'bundler.ts'), folder])
}

/** Returns the npm packages that the product imports. `folder` is a checkout or the compiled application. */
export function importedBy(folder: string): string[] {
  const names = new Set<string>()
  for (const file of globSync(`${FOLDERS}/**/*.{js,ts}`, {
    cwd: folder,
    exclude: ['node/packaging/**', 'node/console/page/**'],
  })) {
    const text = readFileSync(join(folder, file), 'utf8')
    for (const [, name = ''] of text.matchAll(
      /(?:\bfrom |^import |\bimport\(|\brequire\d*\.resolve\()['"]((?:@[\w.-]+\/)?[\w][\w.-]*)(?:\/[\w./-]+)?['"]/gm,
    ))
      names.add(name)
  }
  return [...names].sort()
}
