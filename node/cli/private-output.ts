/** Keeps a secret that a command prints from other users, if the shell has sent the output to a file. */
import { fchmodSync, fstatSync } from 'node:fs'
import { usage } from './failures.ts'

const GROUP_AND_OTHERS = 0o077
const OWNER = 0o700

/**
 * Takes the access of the group and of others from the regular file that is open as `descriptor`. A terminal, a pipe and
 * a device are left alone.
 *
 * @returns False if the file system has no permissions, as on a USB stick with FAT.
 * @throws GodwitError USAGE if others can read the file, and it belongs to another user.
 */
export function makePrivate(descriptor: number): boolean {
  const before = fstatSync(descriptor)
  if (!before.isFile() || (before.mode & GROUP_AND_OTHERS) === 0) return true
  try {
    fchmodSync(descriptor, before.mode & OWNER)
  } catch {
    const user = process.geteuid?.() ?? 0
    if (user !== 0 && user !== before.uid)
      usage(
        'the output has a secret, and goes to a file of another user that others can read',
        'the same command with a file of your own',
      )
  }
  // Windows has no such modes, and reports the same mode for every file.
  return process.platform === 'win32' || (fstatSync(descriptor).mode & GROUP_AND_OTHERS) === 0
}
