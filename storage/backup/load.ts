/**
 * Reads the images of a backup into this peer's store. Chunks that the store already has are not read, so a second
 * attempt resumes.
 */
import { mapAtOnce } from '../../protocols/at-once.ts'
import { chunkLength, sizeFault } from '../images/manifest.ts'
import { PART_CHUNKS } from '../images/merkle.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { Task } from './backups.ts'
import { readChains, rebuild } from './chains.ts'
import type { LocalImages } from './local-images.ts'
import { damaged } from './objects.ts'
import type { Reader } from './packs.ts'
import type { Backup, StoredImage } from './repository.ts'
import { changed, GROUP_PARTS, idsIn, readParts, rowOf } from './trees.ts'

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
    const draft = await local.begin({ bytes, chunkBytes }, image.image)
    try {
      for (const [number, group] of image.groups.entries())
        for (const { at, part } of await readParts(reader, group)) {
          const first = (number * GROUP_PARTS + at) * PART_CHUNKS
          task.progress({ phase: 'reading', doneBytes: earlierBytes + first * chunkBytes, totalBytes })
          await local.set(draft, first, part)
          await loadChunks(reader, local, { image, first, part }, task)
        }
      await local.finish(draft)
    } finally {
      await local.drop(draft)
    }
    earlierBytes += bytes
  }
}

type Part = { readonly image: StoredImage; readonly first: number; readonly part: Buffer }

async function loadChunks(
  reader: Reader,
  local: LocalImages,
  { first, image, part }: Part,
  task: Task,
): Promise<void> {
  const lengths = new Map(
    idsIn(part).map(({ at, id }) => [id.toString('hex'), chunkLength(image, first + at)]),
  )
  const ids = [...lengths.keys()]
  const held = await local.has(ids)
  const rows = ids.filter((_, at) => !held[at]).map((id) => rowOf(reader, Buffer.from(id, 'hex')))
  for await (const batch of readChains(reader, rows)) {
    task.signal.throwIfAborted()
    await mapAtOnce(batch, async ({ blob, chain }) => {
      const id = blob.id.toString('hex')
      const frame = chain && (chain.length === 1 ? chain[0] : await rebuild(id, chain, true))
      if (frame === undefined) throw changed(reader, blob)
      await local.write(id, frame, lengths.get(id) as number).catch((error: unknown) => {
        throw error instanceof GodwitError && error.failure.code === 'CHUNK_CORRUPT'
          ? changed(reader, blob)
          : error
      })
    })
  }
}
