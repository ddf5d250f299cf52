/**
 * Reads the images of a backup into this peer's store, each as a download does: first its manifest, and then the chunks
 * that the store lacks. So a second attempt resumes, and an image without room is refused before its chunks are read.
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import { failureOf } from '../../protocols/errors.ts'
import { sizeFault } from '../images/manifest.ts'
import { PART_CHUNKS } from '../images/merkle.ts'
import type { Task } from './backups.ts'
import { linksOf, readChains } from './chains.ts'
import type { LocalImages } from './local-images.ts'
import { damaged } from './objects.ts'
import type { Reader } from './packs.ts'
import type { Backup, StoredImage } from './repository.ts'
import { changed, GROUP_PARTS, idsIn, readParts, rowOf } from './trees.ts'

/** While the chunks of one part of a manifest are stored, those of the next part are read. */
const PARTS_AT_ONCE = 2
/** A chunk for a base file is answered only after a sync, which many chunks have to share. */
const CHUNKS_AT_ONCE = 64

/** The hashes of some chunks, of which `first` is the first index. */
type Part = { readonly first: number; readonly part: Buffer }

export async function load(
  reader: Reader,
  local: LocalImages,
  { images }: Backup,
  task: Task,
): Promise<void> {
  const totalBytes = images.reduce((sum, { bytes }) => sum + bytes, 0)
  let earlierBytes = 0
  for (const image of images) {
    const fault = sizeFault(image)
    if (fault !== undefined) throw damaged(reader.repository.objects.place, `an image is invalid: ${fault}`)
    const { bytes, chunkBytes } = image
    task.progress({ phase: 'reading', doneBytes: earlierBytes, totalBytes })
    const number = await local.begin({ bytes, chunkBytes }, image.image)
    const loadPart = (part: Part): Promise<void> => {
      task.progress({ doneBytes: earlierBytes + part.first * chunkBytes, totalBytes })
      return loadChunks(reader, local, number, part, task)
    }
    try {
      for (const group of await loadManifest(reader, local, number, image, task))
        await mapAtOnce(await partsOf(reader, image, group), loadPart, PARTS_AT_ONCE)
      await local.sync(number)
    } finally {
      await local.drop(number)
    }
    earlierBytes += bytes
  }
}

/** Returns the numbers of the manifest's groups of which the store lacks chunks. */
async function loadManifest(
  reader: Reader,
  local: LocalImages,
  number: number,
  image: StoredImage,
  task: Task,
): Promise<Set<number>> {
  const groups = new Set<number>()
  const missing = { count: 0, frameBytes: 0 }
  // A chunk that the image repeats is stored once.
  const counted = new Uint8Array(reader.index.blobs.size)
  for (const group of image.groups.keys())
    for (const part of await partsOf(reader, image, group)) {
      task.signal.throwIfAborted()
      await local.set(number, part.first, part.part)
      for (const row of rowsOf(reader, await missingIn(local, part))) {
        groups.add(group)
        if (counted[row] === 1) continue
        counted[row] = 1
        missing.count++
        // A patched chunk is stored whole, and is then about as large as the chunk under its patches.
        missing.frameBytes += linksOf(reader.index, row)[0]?.length ?? 0
      }
    }
  await local.open(number, missing)
  return groups
}

async function partsOf(reader: Reader, { groups }: StoredImage, group: number): Promise<Part[]> {
  const parts = await readParts(reader, groups[group] as string)
  return parts.map(({ at, part }) => ({ first: (group * GROUP_PARTS + at) * PART_CHUNKS, part }))
}

/** Returns the index of each chunk of a part that the store lacks, by its id. */
async function missingIn(local: LocalImages, { first, part }: Part): Promise<Map<string, number>> {
  const indexes = new Map(idsIn(part).map(({ at, id }) => [id.toString('hex'), first + at]))
  const held = await local.has([...indexes.keys()])
  return new Map(indexes.entries().filter((_, at) => !held[at]))
}

const rowsOf = (reader: Reader, missing: ReadonlyMap<string, number>): Iterable<number> =>
  missing.keys().map((id) => rowOf(reader, Buffer.from(id, 'hex')))

async function loadChunks(
  reader: Reader,
  local: LocalImages,
  number: number,
  part: Part,
  task: Task,
): Promise<void> {
  const missing = await missingIn(local, part)
  for await (const batch of readChains(reader, rowsOf(reader, missing))) {
    task.signal.throwIfAborted()
    const write = async ({ blob, chain }: (typeof batch)[number]): Promise<void> => {
      if (chain === undefined) throw changed(reader, blob)
      const id = blob.id.toString('hex')
      await local.write(number, missing.get(id) as number, id, chain).catch((error: unknown) => {
        throw failureOf(error).code === 'CHUNK_CORRUPT' ? changed(reader, blob) : error
      })
    }
    await mapAtOnce(batch, write, CHUNKS_AT_ONCE)
  }
}
