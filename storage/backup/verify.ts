/** Reads all that some backups need, each blob once, and checks it against its id. */
import type { Task, Verified } from './backups.ts'
import type { Blob } from './blob-table.ts'
import { isDamage } from './objects.ts'
import { type Pack, readBlobs, suspectName } from './packs.ts'
import type { Backup } from './repository.ts'
import { changed, checkedContent, idsIn, type Reader, readParts, rowOf } from './trees.ts'

/** Packs that are damaged get a mark if the place can be written, so that the next backup stores their content again. */
export async function verify(
  { index, repository }: Reader,
  backups: readonly Backup[],
  task: Task,
): Promise<Verified> {
  const suspects = new Set<Pack>()
  const onChanged = ({ pack }: Blob): void => void suspects.add(index.packs[pack] as Pack)
  const reader = { index, repository, onChanged }
  /** For a part: with all of its chunks. A chunk of a guest may have the bytes of a part. */
  const [isWholePart, isWholeChunk] = [new Uint8Array(index.blobs.size), new Uint8Array(index.blobs.size)]
  let bytes = 0

  /** @returns the first fault. It reads on, to find every pack that is damaged. */
  async function checkPart(part: Buffer): Promise<Error | undefined> {
    let fault: Error | undefined
    const rows = new Set<number>()
    for (const { id } of idsIn(part))
      try {
        rows.add(rowOf(reader, id))
      } catch (error) {
        fault ??= error as Error
      }
    const blobs = [...rows].filter((row) => !isWholeChunk[row]).map((row) => index.blobs.at(row))
    for await (const run of readBlobs(repository, index, blobs)) {
      task.signal.throwIfAborted()
      for (const read of run) {
        bytes += read.blob.length
        if (checkedContent(read) === undefined) fault = changed(reader, read.blob)
        else isWholeChunk[index.blobs.find(read.blob.id)] = 1
      }
      task.progress({ phase: 'verifying', doneBytes: bytes })
    }
    return fault
  }

  const faults: { backup: Backup; why: string }[] = []
  for (const backup of backups) {
    let fault: unknown
    for (const group of backup.images.flatMap(({ groups }) => groups))
      try {
        for (const { part, row } of await readParts(reader, group, (each) => isWholePart[each] === 1)) {
          const found = await checkPart(part)
          if (found === undefined) isWholePart[row] = 1
          fault ??= found
        }
      } catch (error) {
        if (!isDamage(error)) throw error
        fault ??= error
      }
    if (isDamage(fault) && fault.failure.code === 'BACKUP_DAMAGED')
      faults.push({ backup, why: fault.failure.why })
  }
  for (const { id } of suspects)
    await repository.objects.put(suspectName(id), Buffer.from('\n')).catch(() => {})
  return { bytes, faults }
}
