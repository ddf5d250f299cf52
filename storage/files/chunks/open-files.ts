/** Keeps files open for reading, and closes the least recently used: a large store has thousands of segments. */
import { open, type FileHandle } from 'node:fs/promises'
import { readAround } from '../system/bad-sectors.ts'

export type OpenFiles = {
  /**
   * Fills `buffer`, with zeros for a bad sector and past the file's end.
   * @returns Whether the file exists.
   */
  read(number: number, buffer: Uint8Array, position: number): Promise<boolean>
  /** Drops a deleted file from the cache. Reads in progress finish, and later reads try to open the file again. */
  forget(number: number): Promise<void>
  close(): Promise<void>
}

/**
 * The most files that are kept open, out of the 1,024 that a process may open by default. Sixteen segments hold 4 GiB
 * of frames.
 */
const FILES_MAX = 16

type Entry = { readonly file: Promise<FileHandle>; uses: number; isForgotten: boolean }

export function openFiles(pathOf: (number: number) => string): OpenFiles {
  const entries = new Map<number, Entry>()

  const closeOldest = async (): Promise<void> => {
    for (const [number, { file, uses }] of entries) {
      if (entries.size <= FILES_MAX) return
      if (uses > 0) continue
      entries.delete(number)
      await (await file).close()
    }
  }
  const openEntry = (number: number): Entry => {
    const entry = { file: open(pathOf(number), 'r'), uses: 0, isForgotten: false }
    entry.file.catch(() => entries.delete(number))
    return entry
  }
  const use = (number: number): Entry => {
    const entry = entries.get(number) ?? openEntry(number)
    // Inserting the entry again moves it to the end of the map, where the most recently used entries are.
    entries.delete(number)
    entries.set(number, entry)
    entry.uses++
    return entry
  }

  return {
    async read(number, buffer, position) {
      const entry = use(number)
      try {
        await readAround(await entry.file, position, buffer)
        return true
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
        throw error
      } finally {
        entry.uses--
        if (entry.isForgotten && entry.uses === 0) await closeForgotten(entry)
        await closeOldest()
      }
    },
    async forget(number) {
      const entry = entries.get(number)
      if (entry === undefined) return
      entries.delete(number)
      entry.isForgotten = true
      if (entry.uses === 0) await closeForgotten(entry)
    },
    async close() {
      for (const { file } of entries.values()) await (await file).close()
      entries.clear()
    },
  }
}

/** Closes an entry's file, unless the file could not be opened. */
const closeForgotten = ({ file }: Entry): Promise<void> =>
  file.then(
    (opened) => opened.close(),
    () => {},
  )
