/**
 * A fake of the deltas of recovery points. The deltas have the real format. They always hold all blocks of a chunk,
 * because simulated guests write whole chunks.
 */
import { type Routine, type Runner, waitFor } from '../node/base/routine.ts'
import type { CapturedDisk, Deltas, Resolved } from '../node/drivers/disks.ts'
import { readBytes, storeBytes } from '../node/features/points/host/attachments.ts'
import { countMissingChunks } from '../node/features/images/store/stored-chunks.ts'
import type { DiskImage, DiskState } from '../protocols/disk-state.ts'
import { refuse } from '../protocols/outcome.ts'
import { layOutDelta, parseDelta } from '../storage/images/disk-delta.ts'
import { BLOCK_BYTES, blockCount } from '../storage/images/fingerprint.ts'
import type { Manifest } from '../storage/images/manifest.ts'
import { isZeros } from '../storage/zeros.ts'
import type { Disk, Stores } from './disks.ts'

/** The content of parts of a disk, by their position. */
export type Writes = Map<number, Uint8Array>
type Capture = (disk: Pick<Disk, 'base' | 'bytes' | 'written'>) => Routine<CapturedDisk>

export function simDeltas(runner: Runner, stores: Stores, capture: Capture): Deltas {
  function* join(deltas: DiskState, diskBytes: number): Routine<DiskImage> {
    return yield* storeWrites(stores, diskBytes, yield* readWrites(stores, deltas, diskBytes))
  }

  function* resolve([first, ...deltas]: DiskState, bytes: number): Routine<Resolved> {
    const base = yield* waitFor<Manifest>((done) => stores.manifests.get(first?.image ?? '', done))
    const written = new Map<number, Uint8Array>()
    for (const [start, content] of yield* readWrites(stores, deltas, bytes)) {
      const index = Math.floor(start / base.chunkBytes)
      const chunk =
        written.get(index) ?? Buffer.alloc(Math.min(base.chunkBytes, bytes - index * base.chunkBytes))
      chunk.set(content, start % base.chunkBytes)
      written.set(index, chunk)
    }
    const { image } = yield* capture({ base, bytes, written })
    return { image, bytes, isDamaged: (yield* countMissingChunks(stores, image)) > 0 }
  }

  function* accept(delta: DiskImage, diskBytes: number): Routine {
    yield* readWrites(stores, [delta], diskBytes)
  }

  return {
    accept: (delta, diskBytes, done) => runner.run(accept(delta, diskBytes), done),
    join: (deltas, diskBytes, done) => runner.run(join(deltas, diskBytes), done),
    resolve: (_vm, chain, diskBytes, _isUrgent, done) => runner.run(resolve(chain, diskBytes), done),
  }
}

export function* storeWrites(stores: Stores, diskBytes: number, writes: Writes): Routine<DiskImage> {
  const blocks = [...writes]
    .flatMap(([start, content]) => blocksOf(start, content))
    .toSorted(([a], [b]) => a - b)
  const extents = blocks.map(([start, block]) => ({
    start,
    length: block.length,
    ...(isZeros(block) && { isZeros: true as const }),
  }))
  const { bytes, head } = layOutDelta(diskBytes, extents)
  const data = blocks.flatMap(([, block]) => (isZeros(block) ? [] : [block]))
  return (yield* storeBytes(stores, Buffer.concat([head, ...data], bytes))) as DiskImage
}

/** Returns the blocks of the deltas, each with its newest content. */
function* readWrites(stores: Stores, deltas: DiskState, diskBytes: number): Routine<Writes> {
  const writes: Writes = new Map()
  for (const delta of deltas) {
    const content = Buffer.from((yield* readBytes(stores, delta)) ?? [])
    const { bytes, pieces } = parseDelta(content, diskBytes, 0)
    if (bytes !== delta.bytes)
      refuse({ code: 'IMAGE_INVALID', path: delta.image, why: 'it has another size' })
    for (const { length, offset, start } of pieces) {
      const data = offset === undefined ? Buffer.alloc(length) : content.subarray(offset, offset + length)
      for (const [at, block] of blocksOf(start, data)) writes.set(at, block)
    }
  }
  return writes
}

const blocksOf = (start: number, content: Uint8Array): [number, Uint8Array][] =>
  Array.from({ length: blockCount(content.length) }, (_, block) => [
    start + block * BLOCK_BYTES,
    content.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES),
  ])
