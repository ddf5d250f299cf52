/** The npm package: the application, without dependencies or scripts, so that npm only unpacks it. */
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { manualPage } from './manual-page.ts'
import { about, PROJECT, readJson, run, toJson } from './project.ts'

/**
 * @param application The application's folder (application.ts).
 * @returns The path of the package.
 */
export function makeNpmPackage(application: string, into: string): string {
  const root = join(PROJECT, 'dist/npm')
  rmSync(root, { recursive: true, force: true })
  mkdirSync(root)
  // The application is in a subfolder, because npm leaves out node_modules at the top of a package.
  cpSync(application, join(root, 'dist/app'), { recursive: true })
  for (const file of ['LICENSE', 'README.md', 'docs/examples'])
    cpSync(join(PROJECT, file), join(root, file), { recursive: true })
  writeFileSync(join(root, 'godwit.1'), manualPage())
  const manifest = {
    ...about(),
    type: 'module',
    os: ['linux'],
    bin: 'dist/app/node/godwit.js',
    exports: readJson<{ exports: object }>(join(PROJECT, 'package.json')).exports,
    man: 'godwit.1',
  }
  writeFileSync(join(root, 'package.json'), toJson(manifest))
  const name = run('npm', ['pack', '--silent', '--pack-destination', into], { cwd: root }).trim()
  rmSync(root, { recursive: true })
  return join(into, name)
}
