/** What a driver reads of files and stores of its host. */
import { open, readFile, stat, statfs } from 'node:fs/promises'
import type { z } from 'zod'
import type { ImageId } from '../../../protocols/ids.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { ManifestStore } from '../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'

/** The unit of `stat().blocks` on every file system. */
const BLOCK_BYTES = 512

/** What a sparse file takes on the file system; 0 when it does not exist. */
export const allocatedBytes = (path: string): Promise<number> =>
  stat(path).then(
    ({ blocks }) => blocks * BLOCK_BYTES,
    () => 0,
  )

export const freeBytes = (folder: string): Promise<number> =>
  statfs(folder).then(({ bavail, bsize }) => bavail * bsize)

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
