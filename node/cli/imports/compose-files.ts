/** Gives the Compose translator access to the files that a Compose file refers to. */
import { isUtf8 } from 'node:buffer'
import { readdirSync, readFileSync, type Stats, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import type { Project, TextFile } from '../../vm/imports/compose-service.ts'
import { readText } from '../input/text-input.ts'
import { readEnvFile, type Variables } from '../../vm/imports/compose-text.ts'
import type { Io } from '../invocation.ts'
import { withName } from './report.ts'
import { usage } from '../failures.ts'

/** A folder with more entries is not treated as configuration, because each of its files would become a mount. */
const ENTRIES_MAX = 24

export function filesIn(cwd: string, home = '~'): Project['files'] {
  const absolute = (path: string): string =>
    resolve(
      cwd,
      path.replace(/^~(?=\/|$)/, () => home),
    )
  return {
    absolute,
    read: (path) => readText({ cwd }, absolute(path)),
    kindOf(path) {
      const found = statOf(absolute(path))
      return found && (found.isDirectory() ? 'folder' : 'file')
    },
    textsAt(path, bytesMax) {
      try {
        return textsAt(absolute(path), bytesMax)
      } catch {
        // For an unreadable path the import prints a `vm cp` command instead, which root can run.
        return undefined
      }
    },
  }
}

/** The files beside a Compose file that was pasted into the console, which may read none of this machine. */
export const NO_FILES: Project['files'] = {
  absolute: (path) => resolve('/pasted', path),
  read: (path) => usage(`the console reads no file beside a Compose file, such as ${path}`),
  kindOf: () => undefined,
  textsAt: () => undefined,
}

function statOf(path: string): Stats | undefined {
  try {
    return statSync(path)
  } catch {
    return undefined
  }
}

function textsAt(top: string, bytesMax: number): TextFile[] | undefined {
  const names = ['']
  const files = [] as TextFile[]
  let bytes = 0
  for (const name of names) {
    const found = statSync(join(top, name))
    const isPublic = (found.mode & 0o004) !== 0
    if (!isPublic || names.length > ENTRIES_MAX + 1) return undefined
    if (found.isDirectory()) {
      for (const entry of readdirSync(join(top, name))
        .toSorted()
        .slice(0, ENTRIES_MAX + 1))
        names.push(join(name, entry))
      continue
    }
    if (!found.isFile() || (bytes += found.size) > bytesMax) return undefined
    const content = readFileSync(join(top, name))
    if (!isUtf8(content) || content.includes(0)) return undefined
    files.push({ name, text: content.toString(), isProgram: (found.mode & 0o100) !== 0 })
  }
  return files
}

/** Returns the variables of the environment and of the env file. The environment takes precedence. */
export function variablesOf(io: Io, file: string | undefined): Variables {
  const shell = {
    get: (name: string) => (Object.hasOwn(io.env, name) ? io.env[name] : undefined),
    unset: new Set<string>(),
  }
  if (file === undefined) return shell
  try {
    const values = readEnvFile(readText(io, file), file, shell)
    return { ...shell, get: (name) => shell.get(name) ?? values.get(name) }
  } catch (error) {
    throw withName(error, file)
  }
}

/** Returns the override files beside a Compose file, which Docker would merge into it. */
export const overridesOf = (files: Project['files'], file: string): string[] =>
  ['yaml', 'yml']
    .map((end) => `${basename(file).replace(/\.ya?ml$/, '')}.override.${end}`)
    .filter((name) => files.kindOf(name) === 'file')
