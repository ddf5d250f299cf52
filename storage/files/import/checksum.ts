/**
 * Compares a file with the checksum that its publisher gives. The host's sha256sum or sha512sum computes the sum in a
 * separate process.
 */
import { createHash, type Hash } from 'node:crypto'
import { GodwitError } from '../../../protocols/errors.ts'
import { fileFailure } from '../system/durable.ts'
import { runToEnd } from '../workers/subprocess.ts'

/**
 * Verifies a file's checksum.
 * @param checksum `sha256:HEX` or `sha512:HEX`.
 * @throws GodwitError IMAGE_INVALID with both sums when they differ
 */
export async function checksumOf(
  path: string,
  checksum: string,
  label: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  const tool = `${checksum.split(':')[0]}sum`
  const { startError, status, stderr, stdout } = await runToEnd([tool, '--', path], { signal })
  signal?.throwIfAborted()
  if (startError?.code === 'ENOENT')
    throw new GodwitError({ code: 'TOOL_MISSING', tool, package: 'coreutils' })
  if (status !== 0) {
    const error = startError ?? new Error(`Command failed: ${tool} -- ${path}\n${stderr}`)
    throw new GodwitError(fileFailure(error, path))
  }
  compare(/^\\?([0-9a-f]+)/.exec(stdout.toString())?.[1] ?? '', checksum, label)
}

/** Returns a hash to feed with streamed bytes, and a `check` that throws if they do not match `checksum`. */
export function passingSum(checksum: string): { hash: Hash; check(label: string): void } {
  const hash = createHash(checksum.split(':')[0] ?? '')
  return { hash, check: (label) => compare(hash.digest('hex'), checksum, label) }
}

function compare(found: string, checksum: string, label: string): void {
  const [algorithm = '', expected = ''] = checksum.toLowerCase().split(':')
  if (found === expected) return
  const why = `its ${algorithm} is ${found}, not ${expected}`
  throw new GodwitError({ code: 'IMAGE_INVALID', path: label, why })
}
