/**
 * Reads blocks of an image from the base file under a VM's disk, wherever the two are the same. That costs one read of 4 KiB. The chunk
 * store would have to find, check and unpack 256 KiB for each, because a guest's page cache is spread over its disk.
 */
import { openSync, readSync } from 'node:fs'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { differenceOf } from '../../storage/files/export/image-difference.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import type { ManifestStore } from '../../storage/images/chunk-store.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import type { BaseFile, CodecOrder } from './guest-codec.ts'
import type { ReadBlock } from './image-blocks.ts'

/** Returns the base files under the disks of a VM on this host. A file appears at its path only when it is complete. */
export type BasesOf = (vm: VmId) => readonly { readonly image: ImageId; readonly path: string }[]

/**
 * The most chunks in which a disk's backing file may differ from an image whose blocks are read from it: 64 GiB at the
 * usual chunk size. Their indexes take a few MiB in the codec's thread.
 */
const DIFFERENT_CHUNKS_MAX = 2 ** 18
/** The interval between attempts to open a base file that does not exist yet. */
const LOOK_MS = 1_000

/** Returns the backing file from which the image differs least, or undefined if no backing file is similar enough. */
export async function closestBase(
  manifests: Pick<ManifestStore, 'get'>,
  bases: ReturnType<BasesOf>,
  manifest: Manifest,
): Promise<BaseFile | undefined> {
  let closest: BaseFile | undefined
  for (const { image, path } of bases) {
    const most = closest?.different.length ?? DIFFERENT_CHUNKS_MAX
    // A backing file whose manifest cannot be read is skipped. That only costs time, because the chunk store has the
    // blocks too.
    const different = await toPromise<Manifest>((done) => manifests.get(image, done))
      .then((base) => differenceOf(base, manifest, most))
      .catch(() => undefined)
    if (different !== undefined) closest = { path, different }
  }
  return closest
}

/**
 * Returns a function that reads blocks from the base files. Use it only in a worker thread: the calls block, and the
 * files stay open until the thread ends.
 */
export function baseReader({ bases = [], images }: CodecOrder): ReadBlock {
  const readers = bases.map((base, at) => base && readerOf(base, images[at]?.chunkBytes ?? BLOCK_BYTES))
  return ({ image, block }, into) => readers[image]?.(block * BLOCK_BYTES, into) ?? false
}

function readerOf({ path, different }: BaseFile, chunkBytes: number) {
  const others = new Set(different)
  let file: number | undefined
  let lookedMs = -Infinity
  return (position: number, into: Uint8Array): boolean => {
    if (others.has(Math.floor(position / chunkBytes))) return false
    try {
      if (file === undefined && performance.now() > lookedMs + LOOK_MS) {
        lookedMs = performance.now()
        file = openSync(path, 'r')
      }
      return file !== undefined && readSync(file, into, 0, into.length, position) === into.length
    } catch {
      // The base file is not written yet, or cannot be read. The chunk store has the block too.
      return false
    }
  }
}
