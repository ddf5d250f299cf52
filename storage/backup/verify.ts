/** Reads all data that the given backups need, and checks each chunk against its id. */
import { mapAtOnce } from '../files/system/at-once.ts'
import type { Task, Verified } from './backups.ts'
import type { Blob, Pack } from './blob-table.ts'
import { readChains, yieldsChunk } from './chains.ts'
import { isDamage } from './objects.ts'
import type { Index } from './pack-index.ts'
import { type Reader, suspectName } from './packs.ts'
import type { Backup } from './repository.ts'
import { changed, idsIn, readParts, rowOf } from './trees.ts'

/**
 * Verifies the backups. If the repository is writable, damaged packs are marked as suspect, so that the next backup
 * stores their content again.
 */
export async function verify(
  { index, repository }: Reader,
  backups: readonly Backup[],
  task: Task,
): Promise<Verified> {
  const suspects = new Set<Pack>()
  const onChanged = ({ pack }: Blob): void => void suspects.add(index.packs[pack] as Pack)
  const reader = { index, repository, onChanged }
  const isNeeded = new Uint8Array(index.blobs.size)
  let faults = await walk(reader, backups, task, (row) => void (isNeeded[row] = 1))
  /** For each chunk that cannot be read, this holds the index row of the damaged blob, plus one. */
  const culprits = new Uint32Array(index.blobs.size)
  const isCounted = new Uint8Array(index.blobs.size)
  let bytes = 0
  for await (const batch of readChains(reader, byFamily(index, isNeeded))) {
    await mapAtOnce(batch, async ({ blob, chain, row }) => {
      task.signal.throwIfAborted()
      if (chain === undefined || !(await yieldsChunk(blob.id.toString('hex'), chain)))
        culprits[row] = index.blobs.find(blob.id) + 1
      for (let link: number | undefined = row; link !== undefined && isCounted[link] === 0;) {
        isCounted[link] = 1
        const { base, length }: Blob = index.blobs.at(link)
        bytes += length
        link = base
      }
    })
    task.progress({ phase: 'verifying', doneBytes: bytes })
  }
  if (culprits.some(Boolean))
    faults = await walk(reader, backups, task, (row) => {
      if (culprits[row] !== 0) throw changed(reader, index.blobs.at((culprits[row] as number) - 1))
    })
  for (const { id } of suspects)
    await repository.objects.put(suspectName(id), Buffer.from('\n')).catch(() => {})
  return { bytes, faults }
}

/**
 * Calls `visit` for each chunk of the backups, with the chunk's row in the repository's index, and returns the faults.
 * It continues after a fault, to find every damaged pack file.
 */
async function walk(
  reader: Reader,
  backups: readonly Backup[],
  task: Task,
  visit: (row: number) => void,
): Promise<Verified['faults']> {
  const isWholePart = new Uint8Array(reader.index.blobs.size)
  const faults: { backup: Backup; why: string }[] = []
  for (const backup of backups) {
    let fault: unknown
    const note = (error: unknown): never[] => {
      if (!isDamage(error)) throw error
      fault ??= error
      return []
    }
    for (const group of backup.images.flatMap(({ groups }) => groups)) {
      task.signal.throwIfAborted()
      const parts = await readParts(reader, group, (each) => isWholePart[each] === 1).catch(note)
      for (const { part, row } of parts) {
        isWholePart[row] = 1
        for (const { id } of idsIn(part))
          try {
            visit(rowOf(reader, id))
          } catch (error) {
            note(error)
            isWholePart[row] = 0
          }
      }
    }
    if (isDamage(fault) && fault.failure.code === 'BACKUP_DAMAGED')
      faults.push({ backup, why: fault.failure.why })
  }
  return faults
}

/**
 * Returns the needed rows of the backup repository's index, ordered so that each whole chunk is next to all patches
 * that build on it, and is read only once.
 */
function byFamily({ blobs }: Index, isNeeded: Uint8Array): Uint32Array {
  const roots = new Uint32Array(blobs.size)
  for (let row = 0; row < blobs.size; row++) {
    const { base } = blobs.at(row)
    roots[row] = base === undefined ? row : (roots[base] as number)
  }
  return roots
    .map((_, row) => row)
    .filter((row) => isNeeded[row] === 1)
    .sort((a, b) => (roots[a] as number) - (roots[b] as number))
}
