/** What went wrong with a file, in words. */
import { GodwitError } from '../../protocols/errors.ts'

const REASONS: Readonly<Record<string, string>> = {
  EACCES: 'permission denied',
  EPERM: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is used up',
  ENOENT: 'does not exist',
  ENOTDIR: 'is not a folder',
  EEXIST: 'is not a folder',
}

/**
 * Converts a known file system error into an IO error that names the path the user typed, not a temporary file. Other
 * errors are returned unchanged.
 */
export function explained(error: unknown, path: string): unknown {
  const why = REASONS[(error as NodeJS.ErrnoException).code ?? '']
  return why === undefined ? error : new GodwitError({ code: 'IO', path, why })
}
