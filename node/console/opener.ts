/**
 * Opens an address in the browser of this desktop. The address contains a secret and is passed in a private file,
 * because all users can read a program's arguments.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Io } from '../cli/invocation.ts'

const OPENERS: Partial<Record<NodeJS.Platform, string>> = { darwin: 'open', win32: 'explorer.exe' }

/** Opens the browser, or returns undefined if there is no desktop. Disposing the result deletes the temporary file. */
export function openBrowser({ env, stdoutTty }: Io, address: string): Disposable | undefined {
  const hasDisplay = Boolean(env['DISPLAY'] || env['WAYLAND_DISPLAY'])
  const opener = OPENERS[process.platform] ?? (hasDisplay ? 'xdg-open' : undefined)
  if (opener === undefined || !stdoutTty || env['SSH_CONNECTION']) return undefined
  const folder = mkdtempSync(join(tmpdir(), 'godwit-ui-'))
  const file = join(folder, 'open.html')
  writeFileSync(file, `<!doctype html><meta http-equiv="refresh" content="0;url=${address}">`, {
    mode: 0o600,
  })
  // A failure to open the browser is ignored, because the address is also printed.
  spawn(opener, [file], { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
  return { [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }) }
}
