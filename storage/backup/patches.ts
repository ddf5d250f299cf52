/**
 * Decides how a new chunk is stored: as a patch against the chunk that the VM's last backup has at the same offset, or
 * whole.
 * Invariant: the chunk that a patch applies to is in the repository, and no pack file that is needed to rebuild that
 * chunk is known to be damaged.
 */
import { HASH_BYTES } from '../images/merkle.ts'
import type { Chain } from '../images/patch.ts'
import { isZeroHash } from '../images/runs.ts'
import { linksOf, readChains } from './chains.ts'
import type { LocalImages } from './local-images.ts'
import { ifDamaged } from './objects.ts'
import type { Reader } from './packs.ts'
import type { StoredImage } from './repository.ts'
import { GROUP_PARTS, readNode } from './trees.ts'

/**
 * The most patches (differences from an earlier chunk) that may be stacked on one whole chunk. Each patch may cost a
 * restore one more request.
 */
export const DEPTH_MAX = 16
/**
 * A compressed chunk below this size is stored whole, because a patch against an earlier chunk would save too little to
 * justify reading its base.
 */
const FRAME_BYTES_MIN = 4_096

/** A chunk that the repository lacks. `base` is the index row of the chunk against which it may be patched. */
type NewChunk = { readonly id: Buffer; readonly base: number | undefined }
/** A new chunk, with the index row and the id of the chunk against which it may be patched. */
type Based = { readonly id: Buffer; readonly row: number; readonly base: Buffer }
/** A blob to be written. If `base` is set, the frame is a patch against the chunk with that id. */
export type NewBlob = { readonly id: Buffer; readonly frame: Uint8Array; readonly base?: Buffer }

/** Returns the index row against which the chunk at position `at` of a manifest part may be patched. */
export type BaseAt = (at: number) => number | undefined

/**
 * Returns a function that finds, for each part of a new image's manifest, the chunks of the previous image `earlier`
 * against which the new chunks may be stored as patches. Where `earlier` is damaged, chunks simply get no such base.
 */
export function basesIn(reader: Reader, earlier: StoredImage | undefined): (part: number) => Promise<BaseAt> {
  const { index } = reader
  const read = async (id: Buffer | undefined): Promise<Buffer | undefined> =>
    id && readNode(reader, id).catch(ifDamaged)
  let last: { readonly name: string | undefined; readonly group: Buffer | undefined } | undefined
  return async (number) => {
    const name = earlier?.groups[Math.floor(number / GROUP_PARTS)]
    if (last === undefined || last.name !== name)
      last = { name, group: await read(name === undefined ? undefined : Buffer.from(name, 'hex')) }
    const part = await read(idAt(last.group, number % GROUP_PARTS))
    return (at) => {
      const id = idAt(part, at)
      const row = id === undefined ? -1 : index.blobs.find(id)
      return row !== -1 && row < index.soundRows && linksOf(index, row).length <= DEPTH_MAX ? row : undefined
    }
  }
}

function idAt(node: Buffer | undefined, place: number): Buffer | undefined {
  const at = place * HASH_BYTES
  if (node === undefined || at + HASH_BYTES > node.length || isZeroHash(node, at)) return undefined
  return node.subarray(at, at + HASH_BYTES)
}

/** Returns a blob for each chunk. It reuses the patches that this peer's store already has, and makes the other blobs. */
export async function blobsFor(
  reader: Reader,
  local: LocalImages,
  chunks: readonly NewChunk[],
): Promise<NewBlob[]> {
  const { index } = reader
  const based = chunks.flatMap(({ base: row, id }) =>
    row === undefined ? [] : { id, row, base: index.blobs.at(row).id },
  )
  const stored =
    based.length === 0
      ? []
      : await local.patches(based.map(({ base, id }) => [id.toString('hex'), base.toString('hex')] as const))
  const ready = new Map<Buffer, NewBlob>()
  for (const [at, { base, id, row }] of based.entries()) {
    const patch = stored[at]
    if (patch && pays(reader, row, patch.frame, patch.wholeBytes))
      ready.set(id, { id, frame: patch.frame, base })
  }
  const unstored = based.filter(({ id }) => !ready.has(id))
  for (const blob of await makePatches(reader, local, unstored)) ready.set(blob.id, blob)
  return Promise.all(
    chunks.map(async ({ id }) => ready.get(id) ?? { id, frame: await local.read(id.toString('hex')) }),
  )
}

/**
 * Returns whether a chunk is worth storing as a patch against an earlier chunk. All patches that build on one another
 * must together stay smaller than the whole chunk, which bounds what a restore reads and a prune has to keep.
 */
function pays({ index }: Reader, row: number, patch: Uint8Array, wholeBytes: number): boolean {
  const [, ...earlier] = linksOf(index, row)
  return earlier.reduce((sum, { length }) => sum + length, patch.length) < wholeBytes
}

/**
 * Makes those patches of the chunks that are worth storing. The peer compares the chunks whose bases it has, so that only
 * the patches reach this process. The other bases are read from the repository.
 */
async function makePatches(reader: Reader, local: LocalImages, chunks: readonly Based[]): Promise<NewBlob[]> {
  if (chunks.length === 0) return []
  const sizes = await local.sizes(chunks.map(({ id }) => id.toString('hex')))
  const wanted = chunks
    .map((chunk, at) => ({ ...chunk, wholeBytes: sizes[at] ?? 0 }))
    .filter(({ wholeBytes }) => wholeBytes >= FRAME_BYTES_MIN)
  const patches = await Promise.all(
    wanted.map(({ base, id }) =>
      local.compare(id.toString('hex'), base.toString('hex')).catch(() => undefined),
    ),
  )
  const rows = new Set(wanted.flatMap(({ row }, at) => (patches[at] === undefined ? row : [])))
  const bases = new Map<number, Chain | undefined>()
  for await (const batch of readChains(reader, rows))
    for (const { chain, row } of batch) bases.set(row, chain)
  const blobs = wanted.map(async ({ base, id, row, wholeBytes }, at) => {
    const chain = bases.get(row)
    const frame = patches[at] ?? (chain && (await local.compare(id.toString('hex'), chain)))
    return frame?.length && pays(reader, row, frame, wholeBytes) ? [{ id, frame, base }] : []
  })
  return (await Promise.all(blobs)).flat()
}
