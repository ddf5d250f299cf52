/** Debian 13's QEMU, which qemu-10.sh unpacks. Without KVM a guest moves live only with QEMU 9.0 or later. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { online } from './online.ts'

/** The folder of its programs. */
export const qemu10 = (...arch: 'aarch64'[]): string =>
  execFileSync(...online(join(import.meta.dirname, 'qemu-10.sh'), ['', ...arch]), { encoding: 'utf8' }).trim()

/** Puts it first in PATH, for this process and those that it starts. @returns The folder of its programs. */
export function useQemu10(): string {
  const folder = qemu10()
  process.env['PATH'] = `${folder}:${process.env['PATH']}`
  return folder
}
