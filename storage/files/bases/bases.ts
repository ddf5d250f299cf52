/**
 * Reads chunks from base files, `<image>.raw` in one folder (port: storage/images/bases.ts). The images' manifests tell
 * where each chunk is. The manifests are indexed at the first look-up, and again when a base was added or removed.
 * Content is hashed before it is used.
 *
 * Bound: ChunkPlaces for BASES_CHUNKS_MAX chunks; further bases are ignored.
 */
import { open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../protocols/ids.ts'
import { BASES_CHUNKS_MAX } from '../../../protocols/limits.ts'
import { answer, toPromise } from '../../images/answer-promise.ts'
import type { Bases } from '../../images/bases.ts'
import { chunkIdOf } from '../../images/chunk-content.ts'
import { ChunkPlaces } from '../../images/chunk-places.ts'
import type { ManifestStore } from '../../images/chunk-store.ts'
import { chunkCount, chunkLength, HASH_BYTES, type Manifest } from '../../images/manifest.ts'
import { fileFailure } from '../system/durable.ts'
import { inWorker } from '../workers/pack-pool.ts'

const FILE = /^([0-9a-f]{64})\.raw$/
/** The same compression level as for imports. */
const LEVEL = 3

type Manifests = Pick<ManifestStore, 'get' | 'has' | 'walk'>
type Index = { readonly places: ChunkPlaces; readonly bases: readonly Base[] }
type BaseExtent = { readonly path: string; readonly at: number; readonly bytes: number }
/**
 * A disk's backing file (base) whose chunks are indexed. Its chunks have consecutive numbers in the index, starting at
 * `first`.
 */
type Base = { readonly manifest: Manifest; readonly first: number }

export function openBases(folder: string, manifests: Manifests): Bases {
  let index: Promise<Index> | undefined
  let of = ''

  const describe = (error: unknown): Failure => fileFailure(error, folder)
  const current = async (): Promise<Index> => {
    const files = (await readdir(folder)).flatMap((name) => FILE.exec(name)?.[1] ?? [])
    const images = files.filter((image) => manifests.has(image)).sort()
    if (index !== undefined && of === images.join()) return index
    of = images.join()
    index = indexOf(images, manifests)
    return index
  }
  const placeOf = ({ bases, places }: Index, id: ChunkId): BaseExtent | undefined => {
    const place = places.get(id)
    const base = place === undefined ? undefined : bases.findLast(({ first }) => first <= place)
    if (place === undefined || base === undefined) return undefined
    const { manifest, first } = base
    return {
      path: join(folder, `${manifest.image}.raw`),
      at: (place - first) * manifest.chunkBytes,
      bytes: chunkLength(manifest, place - first),
    }
  }

  return {
    find: (ids, done) =>
      answer(
        done,
        async () => {
          const now = await current()
          return ids.map((id) => placeOf(now, id)?.bytes ?? 0)
        },
        describe,
      ),
    read: (id, done) =>
      answer(
        done,
        async () => {
          const missing = { code: 'CHUNK_MISSING', image: `with chunk ${id}`, chunks: 1 } as const
          const place = placeOf(await current(), id)
          if (place === undefined) throw new GodwitError(missing)
          const content = await contentOf(place)
          // A mismatch means that the chunk changed on disk, or that the index found another chunk whose id has the
          // same prefix.
          if (content === undefined || chunkIdOf(content) !== id) throw new GodwitError(missing)
          return await inWorker('compress', { content, level: LEVEL })
        },
        describe,
      ),
  }
}

async function indexOf(images: readonly ImageId[], manifests: Manifests): Promise<Index> {
  const places = new ChunkPlaces()
  const bases: Base[] = []
  let first = 0
  for (const image of images) {
    const manifest = await toPromise<Manifest>((done) => manifests.get(image, done)).catch(() => undefined)
    if (manifest === undefined || first + chunkCount(manifest) > BASES_CHUNKS_MAX) continue
    let at = first
    const walked = toPromise<void>((done) =>
      manifests.walk(
        image,
        (part) => {
          places.addHashes(part, at)
          at += part.length / HASH_BYTES
        },
        done,
      ),
    )
    // A manifest that is damaged halfway is indexed up to there: contents are verified anyway.
    await walked.catch(() => {})
    bases.push({ manifest, first })
    first += chunkCount(manifest)
  }
  return { places, bases }
}

/** Reads a chunk from a base file. Returns `undefined` if the file is missing or too short. */
async function contentOf({ path, at, bytes }: BaseExtent): Promise<Buffer | undefined> {
  const file = await open(path, 'r').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })
  if (file === undefined) return undefined
  try {
    const content = Buffer.alloc(bytes)
    const { bytesRead } = await file.read(content, 0, bytes, at)
    return bytesRead === bytes ? content : undefined
  } finally {
    await file.close()
  }
}
