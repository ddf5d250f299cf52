/**
 * Twin of the port of backups, for one life of a peer. It passes test/contracts/backups.ts. Each request to a place takes time, so a
 * peer or the place can fail between two of them. As in a real repository, the record of a backup is written last.
 */
import { failureOf, GodwitError } from '../protocols/errors.ts'
import type { ImageId } from '../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../protocols/outcome.ts'
import { contentOf } from '../protocols/points.ts'
import type { Shape } from '../protocols/shape.ts'
import { inOrder } from '../protocols/tasks.ts'
import type { Backup, Backups, Task } from '../storage/backup/backups.ts'
import { damaged } from '../storage/backup/objects.ts'
import { backup as backupShape, drill as drillShape, nameOf } from '../storage/backup/repository.ts'
import { dataBytesOf } from '../storage/images/manifest.ts'
import { chunkIds, type Stores } from './disks.ts'
import type { SimGuestImage } from './guest.ts'
import { readImage, storeImage } from './image-files.ts'
import type { Life } from './peer-process.ts'
import type { KnownPlace, SimPlaces, SimRepository } from './places.ts'

/** To read or write a record, and to do so with the data of an image. */
const MS = { record: 20, image: 300 }
const LOST = 'a part of its data is missing'

type Ports = {
  readonly life: Life
  readonly places: SimPlaces
  /** Outlives the peer. */
  readonly known: Map<string, KnownPlace>
  readonly stores: Stores
}

type Request = { readonly task?: Task; readonly writes?: boolean; readonly ms?: number }

export class SimBackups implements Backups {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  open: Backups['open'] = (place, opening, done) =>
    this.#later(MS.record, done, () => this.#ports.places.open(place, opening, this.#ports.known))

  endpoint: Backups['endpoint'] = (place, done) =>
    this.#later(0, done, () => this.#ports.known.get(place)?.endpoint)

  list: Backups['list'] = (place, vm, done) =>
    this.#at(place, {}, done, () => ({
      backups: this.#ports.places.backupsIn(place).filter((each) => vm === undefined || each.point.vm === vm),
      unreadable: [],
    }))

  save: Backups['save'] = (place, order, task, done) => {
    const { life, places, stores } = this.#ports
    const lock = { life }
    const names = new Set(contentOf(order.point.disks, order.point).map(({ image }) => image))
    let addedBytes = 0
    let doneBytes = 0
    const write = (image: ImageId, next: Done<Backup['images'][number]>): void =>
      readImage(stores, image, (read) => {
        if (!read.ok) return next(read)
        this.#at(place, { task, writes: true, ms: MS.image }, next, ({ frames, locks, manifests }) => {
          const { manifest } = read.value
          locks.add(lock)
          const fresh = [...read.value.frames].filter(([id]) => !frames.has(id))
          for (const [id, frame] of fresh) frames.set(id, frame)
          manifests.set(image, manifest)
          addedBytes += bytesOf(fresh)
          doneBytes += dataBytesOf(manifest)
          task.count?.(bytesOf(fresh))
          task.progress({ phase: 'writing', doneBytes })
          return { image, bytes: manifest.bytes, chunkBytes: manifest.chunkBytes, groups: [] }
        })
      })
    const end: typeof done = (outcome) => {
      places.repositories.get(place)?.locks.delete(lock)
      done(outcome)
    }
    inOrder(names, write, (images) => {
      if (!images.ok) return end(images)
      this.#at(place, { task, writes: true }, end, ({ records }) => {
        const backup = { ...order, images: images.value, addedBytes }
        records.set(nameOf(backup), asStored(backupShape, backup))
        return backup
      })
    })
  }

  load: Backups['load'] = (place, { images }, task, done) => {
    const { stores } = this.#ports
    const hold = stores.chunks.hold()
    const read = ({ image }: Backup['images'][number], next: Done<void>): void => {
      const store: Done<SimGuestImage> = (found) =>
        found.ok ? storeImage(stores, found.value, next) : next(found)
      this.#at(place, { task, ms: MS.image }, store, (repository) => {
        const found = imageIn(repository, image)
        if (found === undefined) throw damaged(place, LOST)
        task.count?.(bytesOf(found.frames))
        task.progress({ phase: 'reading' })
        return found
      })
    }
    inOrder(images, read, (outcome) => {
      hold.release()
      done(outcome.ok ? ok(undefined) : outcome)
    })
  }

  verify: Backups['verify'] = (place, backups, task, done) =>
    this.#at(place, { task, ms: MS.image }, done, (repository) => {
      const imagesOf = ({ images }: Backup) => images.map(({ image }) => imageIn(repository, image))
      const bytes = bytesOf(new Map(backups.flatMap(imagesOf).flatMap((each) => [...(each?.frames ?? [])])))
      task.count?.(bytes)
      // Another host may have pruned a backup meanwhile.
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
      return bytesOf(gone)
    })

  lastDrill: Backups['lastDrill'] = (place, vm, done) =>
    this.#at(place, {}, done, ({ drills }) => drills.get(vm))

  noteDrill: Backups['noteDrill'] = (place, vm, drill, done) =>
    this.#at(place, {}, done, ({ drills }) => void drills.set(vm, asStored(drillShape, drill)))

  #at<T>(
    place: string,
    { ms = MS.record, task, writes = false }: Request,
    done: Done<T>,
    work: (repository: SimRepository) => T,
  ): void {
    const { known, places } = this.#ports
    this.#later(ms, done, () => {
      if (task?.signal.aborted === true)
        throw new GodwitError({ code: 'CANCELLED', what: `the work on ${place}` })
      return work(places.connect(place, known.get(place), writes))
    })
  }

  #later<T>(ms: number, done: Done<T>, work: () => T): void {
    this.#ports.life.clock.after(ms, () => done(outcomeOf(work)))
  }
}

function outcomeOf<T>(work: () => T): Outcome<T> {
  try {
    return ok(work())
  } catch (error) {
    return failed(failureOf(error))
  }
}

/** A record as a real repository reads it back. */
const asStored = <T>(shape: Shape<T>, value: T): T => shape(JSON.parse(JSON.stringify(value)), 'a record')

/** Undefined unless all of it is there. */
function imageIn({ frames, manifests }: SimRepository, image: ImageId): SimGuestImage | undefined {
  const manifest = manifests.get(image)
  if (manifest === undefined) return undefined
  const ids = chunkIds(manifest)
  if (!ids.every((id) => frames.has(id))) return undefined
  return { manifest, frames: new Map(ids.map((id) => [id, frames.get(id) as Uint8Array])) }
}

const bytesOf = (frames: Iterable<readonly [string, Uint8Array]>): number =>
  [...frames].reduce((sum, [, frame]) => sum + frame.length, 0)
