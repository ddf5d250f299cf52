/** Programs that Debian 12 lacks. Each is installed once from conda-forge into a cache folder, and nothing else changes. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { online } from '../guest/online.ts'

/** @returns The path of the program. */
export function fromConda(name: string, program = name): string {
  const folder = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), `godwit-${name}`)
  const path = join(folder, 'bin', program)
  const words = [
    'create',
    '--yes',
    '--quiet',
    '--prefix',
    folder,
    '--override-channels',
    '--channel',
    'conda-forge',
    name,
  ]
  if (!existsSync(path)) execFileSync(...online('micromamba', words))
  return path
}
