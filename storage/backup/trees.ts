/**
 * Stores the manifest of an image as a tree of blobs, so that backups share the parts that have not changed. A *part*
 * lists the ids of 256 chunks, a *group* lists the ids of 256 parts, and the backup's record lists the ids of the
 * groups. 32 zero bytes stand for a chunk or a part of zeros.
 */
import { hash } from 'node:crypto'
import { HASH_BYTES } from '../images/merkle.ts'
import { rebuilt } from '../images/patch.ts'
import { isZeroHash } from '../images/runs.ts'
import type { Blob } from './blob-table.ts'
import { readChains } from './chains.ts'
import { damaged } from './objects.ts'
import { packName, type Reader } from './packs.ts'

export const GROUP_PARTS = 256

export const blobIdOf = (content: Uint8Array): Buffer => hash('sha256', content, 'buffer')

/** Returns the non-zero ids in a node of a manifest's tree (a part or a group), with their positions. */
export function idsIn(node: Buffer): { readonly id: Buffer; readonly at: number }[] {
  const ids = []
  for (let at = 0; at + HASH_BYTES <= node.length; at += HASH_BYTES)
    if (!isZeroHash(node, at)) ids.push({ id: node.subarray(at, at + HASH_BYTES), at: at / HASH_BYTES })
  return ids
}

/**
 * Returns the index row of a blob.
 * @throws GodwitError BACKUP_DAMAGED if no pack has the blob.
 */
export function rowOf({ index, repository }: Reader, id: Buffer): number {
  const row = index.blobs.find(id)
  if (row === -1)
    throw damaged(repository.objects.place, `no pack has blob ${id.toString('hex', 0, 8)}, or its base`)
  return row
}

/**
 * Reads parts or groups of a manifest, and returns their content keyed by id in hex.
 * @throws GodwitError BACKUP_DAMAGED
 */
async function readNodes(reader: Reader, ids: readonly Buffer[]): Promise<Map<string, Buffer>> {
  const nodes = new Map<string, Buffer>()
  // Even a manifest part may be stored as a patch, because a guest may have written a chunk with the same bytes.
  for await (const batch of readChains(reader, new Set(ids.map((id) => rowOf(reader, id)))))
    for (const { blob, chain } of batch) {
      const id = blob.id.toString('hex')
      const content = chain && rebuilt(id, chain)
      if (content === undefined) throw changed(reader, blob)
      nodes.set(id, Buffer.from(content))
    }
  return nodes
}

/**
 * Reads one part or group of a manifest.
 * @throws GodwitError BACKUP_DAMAGED
 */
export const readNode = async (reader: Reader, id: Buffer): Promise<Buffer> =>
  (await readNodes(reader, [id])).get(id.toString('hex')) as Buffer

export function changed({ index, onChanged, repository }: Reader, blob: Blob): Error {
  onChanged?.(blob)
  return damaged(repository.objects.place, `${packName(index.packs[blob.pack]?.id ?? '')} has changed`)
}

/**
 * Reads the parts (lists of chunk ids) of one group of a manifest, with their positions in the group. Skips the parts
 * for which `isKnown` returns true.
 * @throws GodwitError BACKUP_DAMAGED
 */
export async function readParts(
  reader: Reader,
  group: string,
  isKnown: (row: number) => boolean = () => false,
): Promise<{ readonly row: number; readonly at: number; readonly part: Buffer }[]> {
  const node = await readNode(reader, Buffer.from(group, 'hex'))
  const wanted = idsIn(node).filter(({ id }) => !isKnown(rowOf(reader, id)))
  const parts = await readNodes(
    reader,
    wanted.map(({ id }) => id),
  )
  return wanted.map(({ at, id }) => ({
    row: rowOf(reader, id),
    at,
    part: parts.get(id.toString('hex')) as Buffer,
  }))
}
