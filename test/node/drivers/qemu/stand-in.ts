/** Puts a script in the place of QEMU, for this process and until its test ends. Such tests are serial. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { ExecutionContext } from 'ava'

const REAL = execFileSync('sh', ['-c', 'command -v qemu-system-x86_64'], { encoding: 'utf8' }).trim()

/** Shell that gives every CPU of QEMU's line these options too, as a host without the features would. */
export const withCpuOptions = (options: string): string =>
  `for each; do shift; [ "$last" = -cpu ] && each="$each,${options}"; last=$each; set -- "$@" "$each"; done`

/** @param before Shell that runs before the real QEMU, and may change its arguments or exit. @returns The folder for PATH. */
export function writeStandIn(folder: string, before: string, real = REAL): string {
  const bin = join(folder, 'bin')
  mkdirSync(bin, { recursive: true })
  writeFileSync(join(bin, 'qemu-system-x86_64'), `#!/bin/sh\n${before}\nexec '${real}' "$@"\n`, {
    mode: 0o755,
  })
  return bin
}

export function useStandIn(t: ExecutionContext, folder: string, before: string): void {
  const { PATH = '' } = process.env
  process.env['PATH'] = `${writeStandIn(folder, before)}${delimiter}${PATH}`
  t.teardown(() => void (process.env['PATH'] = PATH))
}
