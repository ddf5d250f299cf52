/**
 * The manifest of an image as blobs, so that backups share the parts that have not changed. A *part* has the ids of 256 chunks, a *group*
 * those of 256 parts, and the record those of the groups. 32 zero bytes stand for a chunk or a part of zeros.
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

/** The ids in a part or a group that are not zeros, with their positions. */
export function idsIn(node: Buffer): { readonly id: Buffer; readonly at: number }[] {
  const ids = []
  for (let at = 0; at + HASH_BYTES <= node.length; at += HASH_BYTES)
    if (!isZeroHash(node, at)) ids.push({ id: node.subarray(at, at + HASH_BYTES), at: at / HASH_BYTES })
  return ids
}

/** @throws GodwitError BACKUP_DAMAGED if no pack has it. */
export function rowOf({ index, repository }: Reader, id: Buffer): number {
  const row = index.blobs.find(id)
  if (row === -1)
    throw damaged(repository.objects.place, `no pack has blob ${id.toString('hex', 0, 8)}, or its base`)
  return row
}

/** The content of parts or groups, by their ids in hex. @throws GodwitError BACKUP_DAMAGED */
async function readNodes(reader: Reader, ids: readonly Buffer[]): Promise<Map<string, Buffer>> {
  const nodes = new Map<string, Buffer>()
  // A guest may have written a chunk with the bytes of a part, so this too may be a patch.
  for await (const batch of readChains(reader, new Set(ids.map((id) => rowOf(reader, id)))))
    for (const { blob, chain } of batch) {
      const id = blob.id.toString('hex')
      const content = chain && rebuilt(id, chain)
      if (content === undefined) throw changed(reader, blob)
      nodes.set(id, Buffer.from(content))
    }
  return nodes
}

/** @throws GodwitError BACKUP_DAMAGED */
export const readNode = async (reader: Reader, id: Buffer): Promise<Buffer> =>
  (await readNodes(reader, [id])).get(id.toString('hex')) as Buffer

export function changed({ index, onChanged, repository }: Reader, blob: Blob): Error {
  onChanged?.(blob)
  return damaged(repository.objects.place, `${packName(index.packs[blob.pack]?.id ?? '')} has changed`)
}

/** The parts of a group with their positions in it, but for those that `isKnown` skips. @throws GodwitError BACKUP_DAMAGED */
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
