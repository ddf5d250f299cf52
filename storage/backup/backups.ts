/**
 * Port: the repositories of backups that this peer uses, each named by its *place*: the absolute path of a folder, or s3://bucket/path.
 * Keys and credentials go in through `open` and stay on this host. Real: peer-backups.ts.
 */
import type { GodwitError } from '../../protocols/errors.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { ChunkStore, ManifestStore } from '../images/chunk-store.ts'
import { isFolder, unusable } from './objects.ts'
import type { Backup, Drill, Listing, Named } from './repository.ts'

export type { Backup, Listing, Named }

export type Stores = { readonly chunks: ChunkStore; readonly manifests: ManifestStore }

export type Task = {
  readonly signal: AbortSignal
  progress(figures: { phase?: string; doneBytes?: number; totalBytes?: number }): void
  /** Gets the size of each object that is read or written. */
  readonly count?: (bytes: number) => void
  /** Gets the name of the site for whose budget the task waits; empty when it goes on. */
  readonly onWait?: (site: string) => void
}

export type Login = {
  readonly endpoint?: string | undefined
  readonly region?: string | undefined
  readonly accessKeyId?: string | undefined
  readonly secretAccessKey?: string | undefined
}

export type Opening = {
  readonly key?: string | undefined
  readonly login?: Login | undefined
  readonly plain: boolean
  /** Backups will be written, so a repository is made if the place has none. */
  readonly writes: boolean
  /** Also if this peer has seen one there before, or the folder looks like a bare mount point. */
  readonly isNew: boolean
}

/** `key`: absent for a plain repository. `isFresh`: this peer has made the key, and no operator has seen it. */
export type Opened = { readonly key?: string; readonly isFresh: boolean }

export type Order = Pick<Backup, 'schedule' | 'site' | 'storedMs'> & { readonly point: Point }

/** `bytes`: that were read. */
export type Verified = {
  readonly bytes: number
  readonly faults: readonly { readonly backup: Backup; readonly why: string }[]
}

/** `bytes`: that it has deleted. `areVersionsKept`: by a bucket, so they still take room. */
export type Swept = { readonly bytes: number; readonly areVersionsKept: boolean }

/** Of a task whose place does not answer. */
export const SILENT_PHASE = 'waiting for its place'

export const silentPlace = (place: string): GodwitError =>
  unusable(
    place,
    'it does not answer',
    `check ${isFolder(place) ? 'the disk or server that is mounted there' : 'its server, and the link to it'}`,
  )

export type Backups = {
  /** Whether the place has not answered for PLACE_SILENT_MS. Its tasks wait meanwhile, and new calls fail. */
  isSilent(place: string): boolean
  /** Checks a place, and remembers how to use it. The other functions refuse a place that was never opened. */
  open(place: string, opening: Opening, done: Done<Opened>): void
  /** The URL that an operator has given for the server of a bucket. */
  endpoint(place: string, done: Done<string | undefined>): void
  /** @param vm The id of a VM; undefined for all. */
  list(place: string, vm: string | undefined, done: Done<Listing>): void
  /** All of the point is in this peer's store, and stays there meanwhile. */
  save(place: string, order: Order, task: Task, done: Done<Backup>): void
  /** Done when its images are synced in this peer's store. */
  load(place: string, backup: Backup, task: Task, done: Done<void>): void
  verify(place: string, backups: readonly Backup[], task: Task, done: Done<Verified>): void
  /** Deletes records. Their data stay until a sweep. */
  forget(place: string, backups: readonly Named[], done: Done<void>): void
  /** Undefined if the repository is in use. */
  sweep(place: string, task: Task, done: Done<Swept | undefined>): void
  lastDrill(place: string, vm: string, done: Done<Drill | undefined>): void
  noteDrill(place: string, vm: string, drill: Drill, done: Done<void>): void
}
