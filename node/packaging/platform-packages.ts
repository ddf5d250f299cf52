/**
 * Provides npm packages with native programs or libraries, including packages for another architecture than this
 * machine's.
 */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { PROJECT, readJson, run } from './project.ts'

type Lock = {
  readonly packages: Readonly<Record<string, { readonly version: string; readonly integrity: string }>>
}

/** Returns the package's folder. If the package is not installed, npm downloads the version in package-lock.json once. */
export function platformPackage(name: string): string {
  const installed = join(PROJECT, 'node_modules', name)
  if (existsSync(installed)) return installed
  const locked = readJson<Lock>(join(PROJECT, 'package-lock.json')).packages[`node_modules/${name}`]
  if (locked === undefined) throw new Error(`${name} is not in package-lock.json`)
  const folder = join(PROJECT, 'dist/packages', `${basename(name)}-${locked.version}`)
  if (existsSync(join(folder, 'package.json'))) return folder
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })
  const packed = run('npm', [
    'pack',
    '--silent',
    '--pack-destination',
    folder,
    `${name}@${locked.version}`,
  ]).trim()
  const file = join(folder, basename(packed))
  const hash = `sha512-${createHash('sha512').update(readFileSync(file)).digest('base64')}`
  if (hash !== locked.integrity)
    throw new Error(`${name}@${locked.version} is not what package-lock.json names`)
  run('tar', ['-xzf', file, '-C', folder, '--strip-components=1'])
  rmSync(file)
  return folder
}
