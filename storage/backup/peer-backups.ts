/** The port of backups.ts on real folders and buckets. */
import { failureOf } from '../../protocols/errors.ts'
import type { Done } from '../../protocols/outcome.ts'
import { answer } from '../images/answer-promise.ts'
import type { Backups, Stores, Task } from './backups.ts'
import { load } from './load.ts'
import { isDamage, mapAtOnce } from './objects.ts'
import { type Index, packName, type Reader, readIndex } from './packs.ts'
import { Places } from './places.ts'
import { nameOf, randomName, readBackups, readDrill, type Repository, writeDrill } from './repository.ts'
import { save } from './save.ts'
import { keepSpare, usingSpare } from './spare.ts'
import { sweep } from './sweep.ts'
import { verify } from './verify.ts'

/** Of a read during which sweeps move what it needs. */
const ATTEMPTS = 3

/** @param folder For keys and credentials. @param peer The id of this peer. */
export function openBackups(
  folder: string,
  peer: string,
  stores: Stores,
): Backups & { close(): Promise<void> } {
  const places = new Places(folder)
  const owner = { peer, run: randomName().slice(0, 8) }
  const closing = new AbortController()
  const running = new Set<Promise<unknown>>()

  /** Requests are not aborted with the task, so that its lock is still released. */
  function at<T>(
    place: string,
    { writes = false, count }: Pick<Task, 'count'> & { readonly writes?: boolean },
    done: Done<T>,
    work: (repository: Repository) => Promise<T>,
  ): void {
    const result = places.connect(place, writes, closing.signal, count).then(work)
    const ended: Promise<unknown> = result.catch(() => {}).then(() => running.delete(ended))
    running.add(ended)
    answer(
      done,
      () => result,
      (error) =>
        (error as Error).name === 'AbortError'
          ? { code: 'CANCELLED', what: `the work on ${place}` }
          : failureOf(error),
    )
  }

  const untilClosed = (task: Task): Task => ({
    ...task,
    signal: AbortSignal.any([task.signal, closing.signal]),
  })

  return {
    open: (place, opening, done) => answer(done, () => places.open(place, opening)),
    endpoint: (place, done) => answer(done, () => places.endpoint(place)),
    list: (place, vm, done) => at(place, {}, done, (repository) => readBackups(repository, vm)),
    save: (place, order, task, done) =>
      at(place, { ...task, writes: true }, done, async (repository) => {
        const backup = await save(repository, stores, order, owner, untilClosed(task))
        await keepSpare(repository.objects)
        return backup
      }),
    load: (place, backup, task, done) =>
      at(place, task, done, (repository) =>
        unlocked(repository, (reader) => load(reader, stores, backup, untilClosed(task))),
      ),
    verify: (place, backups, task, done) =>
      at(place, task, done, async (repository) => {
        const check = (reader: Reader) => verify(reader, backups, untilClosed(task))
        const { bytes, faults } = await unlocked(repository, check, (found) => found.faults.length > 0)
        // Another host may have pruned it meanwhile.
        const records = await mapAtOnce(faults, ({ backup }) => repository.objects.get(nameOf(backup)))
        return { bytes, faults: faults.filter((_, each) => records[each] !== undefined) }
      }),
    forget: (place, backups, done) =>
      at(
        place,
        {},
        done,
        async ({ objects }) => void (await mapAtOnce(backups, (each) => objects.remove(nameOf(each)))),
      ),
    sweep: (place, task, done) =>
      at(place, task, done, (repository) =>
        usingSpare(repository.objects, () => sweep(repository, owner, untilClosed(task))),
      ),
    lastDrill: (place, vm, done) => at(place, {}, done, (repository) => readDrill(repository, vm)),
    noteDrill: (place, vm, drill, done) =>
      at(place, {}, done, (repository) => writeDrill(repository, vm, drill)),
    async close() {
      closing.abort()
      await Promise.all(running)
    },
  }
}

/** Readers take no lock, so that a disk that is mounted read-only will do. A fault counts only if no pack was deleted meanwhile. */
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
