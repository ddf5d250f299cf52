/** Helpers for building all packages: the path and metadata of this checkout, and running programs in it. */
import { spawnSync, type SpawnSyncOptions } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

export const PROJECT = join(import.meta.dirname, '../..')

/** The architectures, by Node's names. */
export type Arch = 'x64' | 'arm64'

export type About = {
  readonly name: string
  readonly version: string
  readonly description: string
  readonly license: string
  readonly engines: Readonly<Record<string, string>>
}

export function about(): About {
  const { name, version, description, license, engines } = readJson<About>(join(PROJECT, 'package.json'))
  return { name, version, description, license, engines }
}

/**
 * Runs a program and returns its output.
 *
 * @throws Error with the program's output, if the program fails.
 */
export function run(
  program: string,
  args: readonly string[],
  options: Pick<SpawnSyncOptions, 'cwd' | 'env' | 'input' | 'timeout'> = {},
): string {
  const { status, error, stdout, stderr } = spawnSync(program, args, {
    cwd: PROJECT,
    encoding: 'utf8',
    maxBuffer: 64 * 1024 ** 2,
    ...options,
  })
  if (status === 0) return stdout
  throw new Error(`${program} ${args.join(' ')}: ${error?.message ?? `exit ${status}\n${stdout}${stderr}`}`)
}

export const readJson = <T>(file: string): T => JSON.parse(readFileSync(file, 'utf8')) as T
export const toJson = (value: unknown): string => `${JSON.stringify(value, undefined, 2)}\n`
