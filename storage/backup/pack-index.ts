/**
 * Finds the blobs of a repository. Index objects repeat the tables of many packs, only to save requests. If no index
 * object covers a pack, its table is read from the pack itself. A pack that is gone counts as gone, even if an index
 * object lists it.
 *
 * Invariant: each read of the index lists the packs again. It builds on the previous read only if the sole change is
 * that packs and index objects were added.
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import { turns } from '../files/system/turns.ts'
import { type Blobs, BlobTable, type Pack } from './blob-table.ts'
import { type IndexFiles, inMemory } from './index-files.ts'
import { ifDamaged } from './objects.ts'
import { ID_BYTES, INDEX_BYTES, packName, suspectName } from './packs.ts'
import type { Repository } from './repository.ts'

export type Index = {
  readonly blobs: Blobs
  /**
   * The number of index rows (one for each blob) that depend on no damaged pack. All later rows need a pack that is
   * marked as suspect.
   */
  readonly soundRows: number
  readonly packs: readonly Pack[]
  /** The size of each index object, by its name. */
  readonly objects: ReadonlyMap<string, number>
}

const PACK = /^packs\/[0-9a-f]{2}\/([0-9a-f]{32})$/
const INDEX = /^index\/[0-9a-f]{32}$/

/** Index objects above this size are read one at a time, because each is in memory twice while it is read. */
const LARGE_BYTES = 1024 ** 2

export const readIndex = (repository: Repository): Promise<Index> =>
  (repository.indexCache ?? new IndexCache()).read(repository)

/** Caches the index of one repository, so that all jobs on the repository share it. */
export class IndexCache {
  readonly #files: IndexFiles | undefined
  #last: { readonly table: BlobTable; readonly objects: Index['objects'] } | undefined
  readonly #inTurn = turns()

  constructor(files?: IndexFiles) {
    this.#files = files
  }

  read(repository: Repository): Promise<Index> {
    return this.#inTurn(() => this.#read(repository))
  }

  /** Empties the cache, so that the next read sees the repository as a host without a cache would. */
  clear(): Promise<void> {
    return this.#inTurn(async () => {
      this.#last = undefined
      await this.#files?.keepOnly([])
    })
  }

  async #read(repository: Repository): Promise<Index> {
    const [packs, objects] = await Promise.all([listPacks(repository), listIndexes(repository)])
    await this.#files?.keepOnly([...objects.keys()]).catch(() => {})
    const isSound = packs.values().every(({ isSuspect }) => !isSuspect)
    const isKept = ({ bytes, id, isSuspect, table }: Pack): boolean =>
      !isSuspect && table !== undefined && packs.get(id)?.bytes === bytes
    const hasOnlyGrown =
      isSound &&
      this.#last?.table.packs.every(isKept) &&
      this.#last.objects.keys().every((name) => objects.has(name))
    const last = hasOnlyGrown ? this.#last : undefined
    // The cached table of blobs is forgotten until this read succeeds, because a failed read leaves it half updated.
    this.#last = undefined
    const table = last?.table ?? new BlobTable()
    for (const pack of table.packs) packs.set(pack.id, pack)
    const unread = [...objects.keys()].filter((name) => last?.objects.has(name) !== true)
    const { large = [], small = [] } = Object.groupBy(unread, (name) =>
      (objects.get(name) ?? 0) > LARGE_BYTES ? 'large' : 'small',
    )
    for (const name of large) await this.#readObject(repository, name, packs)
    await mapAtOnce(small, (name) => this.#readObject(repository, name, packs))
    for (const { id } of table.packs) packs.delete(id)
    const added = [...packs.values()]
    await mapAtOnce(
      added.filter((pack) => pack.table === undefined),
      (pack) => readTable(repository, pack),
    )
    const add = (ofSuspects: boolean): Blobs => {
      const some = added.filter(({ isSuspect }) => isSuspect === ofSuspects)
      table.addPacks(some, repository.sealer.addedBytes)
      return table.snapshot()
    }
    const soundRows = add(false).size
    this.#last = { table, objects }
    return { blobs: add(true), soundRows, packs: [...table.packs], objects }
  }

  /** Reads one index object, and attaches the tables in it to the matching `packs`. */
  async #readObject({ objects, sealer }: Repository, name: string, packs: Map<string, Pack>): Promise<void> {
    const download = async (): Promise<Buffer | undefined> => {
      const sealed = await objects.get(name).catch(ifDamaged)
      return sealed && sealer.open(name, sealed)
    }
    const read = await (this.#files?.read(name, download) ?? download().then((all) => all && inMemory(all)))
    if (read === undefined) return
    for (let at = 0; at + ID_BYTES + 4 <= read.content.length;) {
      const pack = packs.get(read.content.toString('hex', at, at + ID_BYTES))
      const start = at + ID_BYTES + 4
      at = start + read.content.readUInt32BE(start - 4)
      if (pack === undefined || pack.index !== undefined) continue
      pack.table = read.tableAt(start, at)
      pack.index = name
    }
  }
}

async function listPacks({ objects }: Repository): Promise<Map<string, Pack>> {
  const [files, marks] = await Promise.all([objects.list('packs/'), objects.list('damaged/')])
  const suspects = new Set(marks.map(({ name }) => name))
  const packs = new Map<string, Pack>()
  for (const { bytes, name } of files) {
    const id = PACK.exec(name)?.[1]
    if (id === undefined) continue
    packs.set(id, { id, bytes, isSuspect: suspects.has(suspectName(id)), table: undefined, index: undefined })
  }
  return packs
}

async function listIndexes({ objects }: Repository): Promise<Map<string, number>> {
  const files = await objects.list('index/')
  return new Map(files.filter(({ name }) => INDEX.test(name)).map(({ bytes, name }) => [name, bytes]))
}

async function readTable({ objects, sealer }: Repository, pack: Pack): Promise<void> {
  const name = packName(pack.id)
  const head = pack.bytes < 4 ? undefined : await objects.get(name, { start: 0, length: 4 })
  const length = head?.length === 4 ? head.readUInt32BE(0) : 0
  if (length === 0 || length > Math.min(INDEX_BYTES, pack.bytes - 4)) return
  const sealed = await objects.get(name, { start: 4, length })
  pack.table = sealed && sealer.open(name, sealed)
}
