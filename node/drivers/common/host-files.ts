/** Helpers with which drivers read the host's files, free space and manifests. */
import { open, readFile, stat, statfs } from 'node:fs/promises'
import type { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE } from '../../../protocols/limits.ts'
import { roomOf } from '../../../storage/files/system/sparse-files.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { ManifestStore } from '../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'

/** Returns the disk space that a sparse file occupies, or 0 if the file does not exist. */
export const allocatedBytes = (path: string): Promise<number> => stat(path).then(roomOf, () => 0)

export const freeBytes = (folder: string): Promise<number> =>
  statfs(folder).then(({ bavail, bsize }) => bavail * bsize)

/** Returns the free bytes beyond the reserve for guests and logs. The result is negative if the reserve is in use. */
export const spareBytes = (folder: string, reserveShare = DISK_RESERVE_SHARE): Promise<number> =>
  statfs(folder).then(({ bavail, blocks, bsize }) => (bavail - reserveShare * blocks) * bsize)

/** @throws GodwitError DISK_FULL when no more than the reserve is free. */
export async function keepReserve(folder: string, reserveShare?: number): Promise<void> {
  if ((await spareBytes(folder, reserveShare)) < 0) throw new GodwitError({ code: 'DISK_FULL', path: folder })
}

/**
 * Reads at most `length` bytes from `position`, or by default the end of the file. `size` is the file's size, or
 * undefined if the file cannot be opened.
 */
export async function readPart(
  path: string,
  length: number,
  position?: number,
): Promise<{ bytes: Buffer; size?: number }> {
  await using file = await open(path, 'r').catch(() => undefined)
  if (file === undefined) return { bytes: Buffer.alloc(0) }
  const { size } = await file.stat()
  const start = position ?? Math.max(0, size - length)
  const bytes = Buffer.alloc(Math.max(0, Math.min(length, size - start)))
  const { bytesRead } = await file.read(bytes, 0, bytes.length, start)
  return { bytes: bytes.subarray(0, bytesRead), size }
}

/**
 * Reads and validates a JSON file. Returns undefined if it is missing or damaged.
 * @param parse The parser, which may also verify a checksum.
 */
export const readJson = <T>(
  path: string,
  schema: z.ZodType<T>,
  parse: (text: string) => unknown = JSON.parse,
): Promise<T | undefined> =>
  readFile(path, 'utf8')
    .then((text) => schema.parse(parse(text)))
    .catch(() => undefined)

export const manifestOf = (
  image: ImageId,
  { manifests }: { readonly manifests: ManifestStore },
): Promise<Manifest> => toPromise((done) => manifests.get(image, done))
