/**
 * A fake of the backups port, for one run of a peer's process. It passes test/contracts/backups.ts. Each request to a
 * repository takes time, so a peer or the repository can fail between two requests. As in a real repository, the record
 * of a backup is written last.
 */
import { type Routine, Runner, sleep } from '../node/base/routine.ts'
import type { ImageId } from '../protocols/ids.ts'
import { type Done, must, refuse } from '../protocols/outcome.ts'
import { contentOf } from '../protocols/points.ts'
import type { Shape } from '../protocols/shape.ts'
import { type Backup, type Backups, type Task } from '../storage/backup/backups.ts'
import { accessIn } from '../storage/backup/known-places.ts'
import { damaged } from '../storage/backup/objects.ts'
import { backup as backupShape, drill as drillShape, nameOf } from '../storage/backup/repository.ts'
import { setupFolder, setupName, versionsIn } from '../storage/backup/setups.ts'
import { dataBytesOf } from '../storage/images/manifest.ts'
import { chunkIds, type Stores } from './disks.ts'
import type { SimGuestImage } from './guest.ts'
import { readImage, storeImage } from './image-files.ts'
import { outcomeOf } from './outcome-of.ts'
import type { Life } from './peer-process.ts'
import type { KnownPlace, SimPlaces, SimRepository } from './places.ts'

/** The time that it takes to read or write a record, and to read or write the data of an image. */
const MS = { record: 20, image: 300 }
const LOST = 'a part of its data is missing'

type Ports = {
  readonly life: Life
  readonly places: SimPlaces
  /** The repositories that this host knows. The map survives restarts of the peer. */
  readonly known: Map<string, KnownPlace>
  readonly stores: Stores
}

type Request = { readonly task?: Task; readonly writes?: boolean; readonly ms?: number }

export class SimBackups implements Backups {
  readonly #ports: Ports
  readonly #runner: Runner

  constructor(ports: Ports) {
    this.#ports = ports
    this.#runner = new Runner(ports.life.clock)
  }

  /** Returns false, because a simulated repository answers or fails but never hangs. */
  isSilent = (): boolean => false

  open: Backups['open'] = (place, opening, done) =>
    this.#later(MS.record, done, () => this.#ports.places.open(place, opening, this.#ports.known))

  places: Backups['places'] = (done) =>
    this.#later(0, done, () =>
      [...this.#ports.known]
        .flatMap(([place, { isDisconnected }]) => (isDisconnected ? [] : place))
        .toSorted(),
    )

  disconnect: Backups['disconnect'] = (place, done) =>
    this.#later(0, done, () => {
      const known = this.#ports.known.get(place)
      if (known !== undefined) this.#ports.known.set(place, { ...known, isDisconnected: true })
    })

  endpoint: Backups['endpoint'] = (place, done) =>
    this.#later(0, done, () => this.#ports.known.get(place)?.login?.endpoint)

  access: Backups['access'] = (place, done) =>
    this.#later(0, done, () => accessIn(this.#ports.known.get(place)))

  marker: Backups['marker'] = (place, login, done) =>
    this.#later(MS.record, done, () =>
      this.#ports.places.marker(place, login ?? this.#ports.known.get(place)?.login),
    )

  renewKey: Backups['renewKey'] = (place, renewal, done) =>
    this.#later(MS.record, done, () => this.#ports.places.renewKey(place, renewal, this.#ports.known))

  list: Backups['list'] = (place, vm, done) =>
    this.#at(place, {}, done, ({ key }) => ({
      backups: this.#ports.places.backupsIn(place).filter((each) => vm === undefined || each.point.vm === vm),
      unreadable: [],
      ...(key !== undefined &&
        !this.#ports.known.get(place)?.keys.includes(key) && { isReplaced: true as const }),
    }))

  save: Backups['save'] = (place, order, task, done) => this.#runner.run(this.#save(place, order, task), done)

  load: Backups['load'] = (place, { images }, task, done) =>
    this.#runner.run(this.#load(place, images, task), done)

  verify: Backups['verify'] = (place, backups, task, done) =>
    this.#at(place, { task, ms: MS.image }, done, (repository) => {
      const imagesOf = ({ images }: Backup) => images.map(({ image }) => imageIn(repository, image))
      const bytes = bytesOf(new Map(backups.flatMap(imagesOf).flatMap((each) => [...(each?.frames ?? [])])))
      task.count?.(bytes)
      // A backup counts as faulty only if its record still exists, because another host may have pruned it meanwhile.
      const faulty = backups.filter(
        (each) => repository.records.has(nameOf(each)) && imagesOf(each).includes(undefined),
      )
      return { bytes, faults: faulty.map((backup) => ({ backup, why: LOST })) }
    })

  forget: Backups['forget'] = (place, backups, done) =>
    this.#at(place, {}, done, ({ records }) => backups.forEach((each) => records.delete(nameOf(each))))

  sweep: Backups['sweep'] = (place, task, done) =>
    this.#at(place, { task, ms: MS.image }, done, (repository) => {
      const { frames, locks, manifests, records } = repository
      if ([...locks].some(({ life }) => life.alive)) return undefined
      const images = new Set([...records.values()].flatMap((each) => each.images.map(({ image }) => image)))
      if ([...images].some((image) => imageIn(repository, image) === undefined)) throw damaged(place, LOST)
      for (const image of manifests.keys()) if (!images.has(image)) manifests.delete(image)
      const needed = new Set([...manifests.values()].flatMap(chunkIds))
      const gone = [...frames].filter(([id]) => !needed.has(id))
      for (const [id] of gone) frames.delete(id)
      return { bytes: bytesOf(gone), areVersionsKept: false }
    })

  lastDrill: Backups['lastDrill'] = (place, vm, done) =>
    this.#at(place, {}, done, ({ drills }) => drills.get(vm))

  noteDrill: Backups['noteDrill'] = (place, vm, drill, done) =>
    this.#at(place, {}, done, ({ drills }) => void drills.set(vm, asStored(drillShape, drill)))

  setups: Backups['setups'] = (place, site, done) =>
    this.#at(place, {}, done, ({ setups }) =>
      versionsIn([...setups.keys()].filter((name) => name.startsWith(setupFolder(site)))),
    )

  readSetup: Backups['readSetup'] = (place, version, done) =>
    this.#at(place, {}, done, ({ setups }) => {
      const text = setups.get(setupName(version))
      return text && (JSON.parse(text) as unknown)
    })

  writeSetup: Backups['writeSetup'] = (place, version, content, done) =>
    this.#at(place, { writes: true }, done, ({ setups }) => {
      setups.set(setupName(version), JSON.stringify(content))
    })

  keyToSeal: Backups['keyToSeal'] = (place, owner, done) =>
    this.#at(place, { writes: true }, done, ({ key, sealedKeys }) =>
      sealedKeys.get(owner)?.key === key ? undefined : key,
    )

  writeSealedKey: Backups['writeSealedKey'] = (place, owner, key, sealed, done) =>
    this.#at(place, { writes: true }, done, ({ sealedKeys }) => void sealedKeys.set(owner, { key, sealed }))

  sealedKey: Backups['sealedKey'] = (place, owner, _login, done) =>
    this.#later(MS.record, done, () => this.#ports.places.sealedKey(place, owner))

  #at<T>(place: string, request: Request, done: Done<T>, work: (repository: SimRepository) => T): void {
    this.#runner.run(this.#reach(place, request), (reached) => done(outcomeOf(() => work(must(reached)))))
  }

  *#save(place: string, order: Parameters<Backups['save']>[1], task: Task): Routine<Backup> {
    const { life, places, stores } = this.#ports
    const lock = { life }
    const names = new Set(contentOf(order.point.disks, order.point).map(({ image }) => image))
    let addedBytes = 0
    let doneBytes = 0
    const images: Backup['images'][number][] = []
    try {
      for (const image of names) {
        const { frames, manifest } = yield* readImage(stores, image)
        const repository = yield* this.#reach(place, { task, writes: true, ms: MS.image })
        repository.locks.add(lock)
        const fresh = [...frames].filter(([id]) => !repository.frames.has(id))
        for (const [id, frame] of fresh) repository.frames.set(id, frame)
        repository.manifests.set(image, manifest)
        addedBytes += bytesOf(fresh)
        doneBytes += dataBytesOf(manifest)
        task.count?.(bytesOf(fresh))
        task.progress({ phase: 'writing', doneBytes })
        images.push({ image, bytes: manifest.bytes, chunkBytes: manifest.chunkBytes, groups: [] })
      }
      const { records } = yield* this.#reach(place, { task, writes: true })
      const backup = { ...order, images, addedBytes }
      records.set(nameOf(backup), asStored(backupShape, backup))
      return backup
    } finally {
      places.repositories.get(place)?.locks.delete(lock)
    }
  }

  *#load(place: string, images: Backup['images'], task: Task): Routine {
    const { stores } = this.#ports
    const hold = stores.chunks.hold()
    try {
      for (const { image } of images) {
        const found = imageIn(yield* this.#reach(place, { task, ms: MS.image }), image)
        if (found === undefined) throw damaged(place, LOST)
        task.count?.(bytesOf(found.frames))
        task.progress({ phase: 'reading' })
        yield* storeImage(stores, found)
      }
    } finally {
      hold.release()
    }
  }

  *#reach(place: string, { ms = MS.record, task, writes = false }: Request): Routine<SimRepository> {
    const { known, places } = this.#ports
    yield* sleep(ms)
    if (task?.signal.aborted === true) refuse({ code: 'CANCELLED', what: `the work on ${place}` })
    return places.connect(place, known.get(place), writes)
  }

  #later<T>(ms: number, done: Done<T>, work: () => T): void {
    this.#ports.life.clock.after(ms, () => done(outcomeOf(work)))
  }
}

/** Returns a record as a real repository would read it back, after a round trip through JSON. */
const asStored = <T>(shape: Shape<T>, value: T): T => shape(JSON.parse(JSON.stringify(value)), 'a record')

/** Returns an image from a repository, or undefined if its manifest or any chunk is missing. */
function imageIn({ frames, manifests }: SimRepository, image: ImageId): SimGuestImage | undefined {
  const manifest = manifests.get(image)
  if (manifest === undefined) return undefined
  const ids = chunkIds(manifest)
  if (!ids.every((id) => frames.has(id))) return undefined
  return { manifest, frames: new Map(ids.map((id) => [id, frames.get(id) as Uint8Array])) }
}

const bytesOf = (frames: Iterable<readonly [string, Uint8Array]>): number =>
  [...frames].reduce((sum, [, frame]) => sum + frame.length, 0)
