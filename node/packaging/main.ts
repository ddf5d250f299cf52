/**
 * `npm run package -- [--quick] [npm] [client] [amd64] [arm64]`: makes the packages that are named, or all of them, in dist/, and
 * prints their files. With --quick Debian packages are larger, and packed in a few seconds instead of two minutes of CPU.
 * npm itself runs it with `--prepare` where it installs Godwit from a git URL.
 */
import { mkdirSync, statSync } from 'node:fs'
import { join, relative } from 'node:path'
import { exit } from '../../protocols/exit.ts'
import { makeApplication } from './application.ts'
import { DEBIAN_ARCH, makeDebianPackage } from './debian.ts'
import { addDeclarations } from './declarations.ts'
import { makeLaptopPackage } from './laptop.ts'
import { makeNpmPackage } from './npm.ts'
import { type Arch, PROJECT } from './project.ts'

const ARCHS: readonly Arch[] = ['x64', 'arm64']
const KINDS: Readonly<Record<string, () => string | Promise<string>>> = {
  client: () => makeLaptopPackage(into),
  npm: () => makeNpmPackage(application(ARCHS), into),
  ...Object.fromEntries(
    ARCHS.map((arch) => [DEBIAN_ARCH[arch], () => makeDebianPackage(arch, into, packing)]),
  ),
}

const into = join(PROJECT, 'dist')
const given = process.argv.slice(2)
const wanted = given.filter((each) => each !== '--quick')
const packing = given.length > wanted.length ? ['-Zzstd', '-z3'] : ['-Zxz']
const unknown = wanted.find((each) => each !== '--prepare' && KINDS[each] === undefined)
if (unknown !== undefined) {
  process.stderr.write(`package: no kind ${unknown}; there are ${Object.keys(KINDS).join(', ')}\n`)
  exit(2)
}
mkdirSync(into, { recursive: true })
if (wanted.includes('--prepare')) application(ARCHS.filter((arch) => arch === process.arch))
else {
  for (const [kind, make] of Object.entries(KINDS)) {
    if (wanted.length > 0 && !wanted.includes(kind)) continue
    const file = await make()
    process.stdout.write(`${relative(PROJECT, file)}  ${(statSync(file).size / 1024 ** 2).toFixed(1)} MiB\n`)
  }
}

function application(archs: readonly Arch[]): string {
  const folder = join(into, 'app')
  makeApplication(folder, archs)
  addDeclarations(folder)
  return folder
}
