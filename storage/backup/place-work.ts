/**
 * Implements the operations of backups.ts on one real folder or bucket. They run in that repository's child process
 * (place-process.ts).
 */
import { mapAtOnce } from '../files/system/at-once.ts'
import type { Backup, Login, Named, Opening, Order, Renewal, Task } from './backups.ts'
import type { Link } from './bucket-client.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { IndexFiles } from './index-files.ts'
import { load } from './load.ts'
import type { LocalImages } from './local-images.ts'
import type { Owner } from './locks.ts'
import { isDamage } from './objects.ts'
import { type Index, IndexCache, readIndex } from './pack-index.ts'
import { packName, type Reader } from './packs.ts'
import { RepositoryAccess } from './place.ts'
import {
  type Drill,
  nameOf,
  readBackups,
  readDrill,
  readRecord,
  type Repository,
  writeDrill,
  writeRecord,
} from './repository.ts'
import { save } from './save.ts'
import { fingerprintOfKey } from './sealing.ts'
import { sealedKeyName, setupFolder, setupName, type SetupVersion, versionsIn } from './setups.ts'
import type { SilenceWatch } from './silence.ts'
import { keepSpare, usingSpare } from './spare.ts'
import { sweep } from './sweep.ts'
import { verify } from './verify.ts'

export type PlaceTerms = {
  readonly place: string
  /** The path of the file with the repository's keys and credentials. */
  readonly file: string
  /** The folder in which the repository's index objects are cached. */
  readonly cacheFolder: string
  readonly owner: Owner
  readonly silentMs: number
}

/**
 * The most attempts at a read of the backup repository that fails because concurrent sweeps (garbage collections) move
 * the blobs that it needs.
 */
const ATTEMPTS = 3

export type PlaceWork = ReturnType<typeof placeWork>

/**
 * Returns the operations on one repository. The signal in `link` aborts requests. The signal of a task does not, so
 * that a cancelled task can still release its lock.
 */
export function placeWork(terms: PlaceTerms, local: LocalImages, silence: SilenceWatch, link: Link) {
  const { owner } = terms
  const place = new RepositoryAccess(terms.place, terms.file, silence, link)
  const indexCache = new IndexCache(new IndexFiles(terms.cacheFolder))
  const connect = async ({ count }: Task, writes = false): Promise<Repository> => ({
    ...(await place.connect(writes, count)),
    indexCache,
  })
  // A key that was replaced takes all later objects for damage, so it may neither judge nor delete anything.
  const connectWhole = async (task: Task): Promise<Repository> => {
    const repository = await connect(task)
    if (repository.isReplaced)
      throw new GodwitError({ code: 'BACKUP_KEY', place: terms.place, isWrong: true })
    return repository
  }

  return {
    open: (_: Task, opening: Opening) => place.open(opening),
    marker: (_: Task, login: Login | undefined) => place.marker(login),
    renewKey: (_: Task, renewal: Renewal) => place.renewKey(renewal, owner),
    endpoint: () => place.endpoint(),
    list: async (task: Task, vm: string | undefined) => readBackups(await connect(task), vm),
    async save(task: Task, order: Order) {
      const repository = await connect(task, true)
      const backup = await save(repository, local, order, owner, task)
      await keepSpare(repository.objects)
      return backup
    },
    load: async (task: Task, backup: Backup) =>
      unlocked(await connect(task), (reader) => load(reader, local, backup, task)),
    async verify(task: Task, backups: readonly Backup[]) {
      const repository = await connectWhole(task)
      // Verification starts with an empty cache, because the host that restores after a disaster has no cached index
      // either.
      await indexCache.clear().catch(() => {})
      const check = (reader: Reader) => verify(reader, backups, task)
      const { bytes, faults } = await unlocked(repository, check, (found) => found.faults.length > 0)
      // A fault counts only if the backup's record still exists, because another host may have pruned the backup
      // meanwhile.
      const records = await mapAtOnce(faults, ({ backup }) => repository.objects.get(nameOf(backup)))
      return { bytes, faults: faults.filter((_, each) => records[each] !== undefined) }
    },
    async forget(task: Task, backups: readonly Named[]) {
      const { objects } = await connectWhole(task)
      await mapAtOnce(backups, (each) => objects.remove(nameOf(each)))
    },
    async sweep(task: Task) {
      const repository = await connectWhole(task)
      const { objects } = repository
      const bytes = await usingSpare(objects, () => sweep(repository, owner, task))
      return bytes === undefined ? undefined : { bytes, areVersionsKept: objects.keepsVersions?.() === true }
    },
    lastDrill: async (task: Task, vm: string) => readDrill(await connect(task), vm),
    noteDrill: async (task: Task, vm: string, drill: Drill) =>
      writeDrill(await connectWhole(task), vm, drill),
    async setups(task: Task, site: string | undefined) {
      const listed = await (await connect(task)).objects.list(setupFolder(site))
      return versionsIn(listed.map(({ name }) => name))
    },
    readSetup: async (task: Task, version: SetupVersion) =>
      readRecord(await connectWhole(task), setupName(version), (content) => content),
    writeSetup: async (task: Task, version: SetupVersion, content: object) =>
      writeRecord(await connect(task, true), setupName(version), content),
    keyToSeal: (_: Task, id: string) => place.keyToSeal(id),
    writeSealedKey: async (task: Task, id: string, key: string, sealed: string) =>
      (await connect(task, true)).objects.put(sealedKeyName(id, fingerprintOfKey(key)), Buffer.from(sealed)),
    sealedKey: (_: Task, id: string, login: Login | undefined) => place.sealedKey(id, login),
  }
}

/**
 * Runs `read` without locking the backup repository, so that a disk that is mounted read-only can be read. If `read`
 * finds damage and a pack file of the repository was deleted meanwhile, it is retried with a fresh index.
 */
async function unlocked<T>(
  repository: Repository,
  read: (reader: Reader) => Promise<T>,
  hasFault: (result: T) => boolean = () => false,
): Promise<T> {
  const isOutdated = async ({ packs }: Index): Promise<boolean> => {
    const present = new Set((await repository.objects.list('packs/')).map(({ name }) => name))
    return packs.some(({ id }) => !present.has(packName(id)))
  }
  for (let attempt = 1; ; attempt++) {
    const index = await readIndex(repository)
    try {
      const result = await read({ repository, index })
      if (!hasFault(result) || attempt === ATTEMPTS || !(await isOutdated(index))) return result
    } catch (error) {
      if (!isDamage(error) || attempt === ATTEMPTS || !(await isOutdated(index))) throw error
    }
  }
}
