/** What a driver reads of files and stores of its host. */
import { open, readFile, stat, statfs } from 'node:fs/promises'
import type { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE } from '../../../protocols/limits.ts'
import { roomOf } from '../../../storage/files/system/sparse-files.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { ManifestStore } from '../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'

/** What a sparse file takes on the file system; 0 when it does not exist. */
export const allocatedBytes = (path: string): Promise<number> => stat(path).then(roomOf, () => 0)

export const freeBytes = (folder: string): Promise<number> =>
  statfs(folder).then(({ bavail, bsize }) => bavail * bsize)

/** What is free beyond the reserve, which is for guests and logs; negative within it. */
export const spareBytes = (folder: string, reserveShare = DISK_RESERVE_SHARE): Promise<number> =>
  statfs(folder).then(({ bavail, blocks, bsize }) => (bavail - reserveShare * blocks) * bsize)

/** @throws GodwitError DISK_FULL when no more than the reserve is free. */
export async function keepReserve(folder: string, reserveShare?: number): Promise<void> {
  if ((await spareBytes(folder, reserveShare)) < 0) throw new GodwitError({ code: 'DISK_FULL', path: folder })
}

/** At most `length` bytes from `position`, or else from the end. `size`: of the file; undefined when there is none. */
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

/** Undefined when the file is missing or damaged. @param parse Also checks the checksum of a file that has one. */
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
