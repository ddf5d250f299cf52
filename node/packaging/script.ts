/** What the scripts that publish Debian packages share: their arguments, their input files and their messages. */
import { spawnSync } from 'node:child_process'
import { existsSync, globSync, statSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { exit } from '../../protocols/exit.ts'
import { PROJECT, run } from './project.ts'

export type DebianPackage = { readonly file: string; readonly version: string; readonly arch: string }

/** The PATH with the folders of mkfs and sfdisk, which not every shell has. */
export const SYSTEM_PATH = `${process.env['PATH']}:/usr/sbin:/sbin`

class Refusal extends Error {}

/** Ends the script with exit status 2, because its input is wrong. */
export function refuse(message: string): never {
  throw new Refusal(message)
}

/** Runs a script, and prints a failure as a message without a stack. */
export function runScript(name: string, usage: string, main: () => void): void {
  if (process.argv.includes('--help')) return console.log(usage)
  // Web servers and the accounts on a box must be able to read the result, whatever the umask of the caller is.
  process.umask(0o022)
  try {
    main()
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    const isUsage = code.startsWith('ERR_PARSE_ARGS')
    console.error(`${name}: ${message.trim()}${isUsage ? `\n${usage}` : ''}`)
    exit(isUsage || error instanceof Refusal ? 2 : 1)
  }
}

/** Resolves a path against the folder in which the user typed the command. npm runs scripts in the checkout instead. */
export const typedPath = (path: string): string => resolve(process.env['INIT_CWD'] ?? '', path)

export function existingFile(path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) refuse(`there is no file ${path}`)
  return path
}

/** @param programs The name of each program, with the Debian package that contains it. */
export function requirePrograms(programs: Readonly<Record<string, string>>): void {
  const folders = SYSTEM_PATH.split(delimiter)
  const missing = Object.entries(programs)
    .filter(([program]) => !folders.some((folder) => existsSync(join(folder, program))))
    .map(([, debianPackage]) => debianPackage)
  if (missing.length > 0) refuse(`some programs are missing; run: apt install ${missing.join(' ')}`)
}

/** Reads the named Godwit packages, or those that `npm run package` has left in dist/. The newest version comes last. */
export function readPackages(paths: readonly string[]): DebianPackage[] {
  const built = globSync('dist/godwit_*.deb', { cwd: PROJECT }).map((file) => join(PROJECT, file))
  const files = paths.length > 0 ? paths.map(typedPath) : built
  if (files.length === 0) refuse('dist/ has no Debian package; run `npm run package` first')
  return files.map(readPackage).toSorted((a, b) => (isOlder(a.version, b.version) ? -1 : 1))
}

function readPackage(file: string): DebianPackage {
  const format = '--showformat=${Package} ${Version} ${Architecture}'
  let fields: string
  existingFile(file)
  try {
    fields = run('dpkg-deb', ['--show', format, file])
    // The fields are at the start of the file, so only the listing shows that a download was cut short.
    run('dpkg-deb', ['--contents', file])
  } catch {
    refuse(`${file} is damaged, or is not a Debian package`)
  }
  const [name, version = '', arch = ''] = fields.split(' ')
  if (name !== 'godwit') refuse(`${file} is the package ${name}, and not godwit`)
  return { file, version, arch }
}

export function isOlder(version: string, other: string): boolean {
  return spawnSync('dpkg', ['--compare-versions', version, 'lt', other]).status === 0
}
