/**
 * Port: the backup repositories that this peer uses. Each is named by its location, called its *place*: the absolute
 * path of a folder, or s3://bucket/path. Keys and credentials are passed to `open`, and this host stores them.
 * peer-backups.ts has the real implementation.
 */
import type { GodwitError } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { ChunkStore, ManifestStore } from '../images/chunk-store.ts'
import type { Land } from '../images/landing.ts'
import { isFolder, unusable } from './objects.ts'
import type { Backup, Drill, Listing, Marker, Named } from './repository.ts'
import type { SetupVersion } from './setups.ts'

export type { Backup, Listing, Marker, Named, SetupVersion }

export type Stores = { readonly chunks: ChunkStore; readonly manifests: ManifestStore }

export type Task = {
  readonly signal: AbortSignal
  progress(figures: { phase?: string; doneBytes?: number; totalBytes?: number }): void
  /** A callback that receives the size of each object that is read or written. */
  readonly count?: (bytes: number) => void
  /**
   * A callback that receives the name of the site for whose traffic budget the task waits, and an empty string when the
   * task resumes.
   */
  readonly onWait?: (site: string) => void
  readonly intake?: Intake
}

/** Says where a load may put the chunks of these images. */
export type Intake = {
  readonly images: readonly ImageId[]
  /** Begins a base file that takes the chunks in place of the store. */
  readonly land: Land
  /** Reserves room in the store until the load has ended. */
  reserve(bytes: number, done: Done<void>): void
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
  /** Whether an operator has confirmed that VMs with secrets are backed up here without encryption. It stays set. */
  readonly allowsSecrets?: boolean | undefined
  /** Whether other hosts of the site may get the login. When absent, the last choice stays. */
  readonly sharesLogin?: boolean | undefined
  /** Whether backups will be written. If so, a repository is created where there is none. */
  readonly writes: boolean
  /**
   * Whether to create a repository even if this peer has seen one at this location before, or the folder looks like a
   * mount point without its disk.
   */
  readonly isNew: boolean
}

/**
 * The result of opening a repository. `key` is absent if the repository is unencrypted. `isFresh` means that this peer
 * generated the key, and no operator has seen it. `isReplaced` means that later backups have a key that this peer lacks.
 */
export type Opened = { readonly key?: string; readonly isFresh: boolean; readonly isReplaced?: true }

/** This is what a peer may pass on to other hosts about a repository. `login` is absent unless an operator shares it. */
export type Access = {
  readonly keys: readonly string[]
  readonly login?: Login | undefined
  readonly plain: boolean
  readonly allowsSecrets: boolean
}

/** A renewal offers a repository a new key, which the `stolen` peers have never had. */
export type Renewal = {
  readonly key: string
  readonly stolen: readonly string[]
  /** The id of this peer's site. */
  readonly site: string
  /** The fingerprint of that site's owner's key, for which `sealed` holds `key`. */
  readonly owner: string
  readonly sealed: string
}

export type Order = Pick<Backup, 'position' | 'schedule' | 'site' | 'storedMs' | 'volume'> & {
  readonly point: Point
}

/** The result of verifying backups: the number of bytes read, and the faults found. */
export type Verified = {
  readonly bytes: number
  readonly faults: readonly { readonly backup: Backup; readonly why: string }[]
}

/**
 * The result of a sweep, which deletes unreferenced data. `bytes` is the amount deleted. `areVersionsKept` means that
 * the bucket keeps old versions of deleted objects, which still take up space.
 */
export type Swept = { readonly bytes: number; readonly areVersionsKept: boolean }

/** The phase that a task shows while its repository does not answer. */
export const SILENT_PHASE = 'waiting for its place'

export const silentPlace = (place: string): GodwitError =>
  unusable(
    place,
    'it does not answer',
    `check ${isFolder(place) ? 'the disk or server that is mounted there' : 'its server, and the link to it'}`,
  )

export type Backups = {
  /** Returns whether the repository has not answered for PLACE_SILENT_MS. Its tasks wait meanwhile, and new calls fail. */
  isSilent(place: string): boolean
  /**
   * Checks a repository, and remembers its key and credentials. The other functions refuse a repository that was never
   * opened.
   */
  open(place: string, opening: Opening, done: Done<Opened>): void
  /** Returns the locations of all repositories that this peer has opened and not disconnected. It does not access them. */
  places(done: Done<string[]>): void
  /** Leaves a repository out of `places` until it is opened again. It does not access the repository, and keeps its keys. */
  disconnect(place: string, done: Done<void>): void
  /** Returns what this peer has stored about a repository. It does not access the repository. */
  access(place: string, done: Done<Access>): void
  /** Reads a repository's marker. This works before the repository is opened. */
  marker(place: string, login: Login | undefined, done: Done<Marker>): void
  /** Replaces the repository's key if one of the stolen peers may have it (renewal.ts). Returns whether it did. */
  renewKey(place: string, renewal: Renewal, done: Done<boolean>): void
  /** Returns the URL that an operator has given for the server of a bucket. */
  endpoint(place: string, done: Done<string | undefined>): void
  /**
   * Lists the backups in a repository.
   * @param vm The id of a VM, or `undefined` for all VMs.
   */
  list(place: string, vm: string | undefined, done: Done<Listing>): void
  /**
   * Writes a recovery point to the repository as a backup. The whole point must be in this peer's store, and stay there
   * until `done`.
   */
  save(place: string, order: Order, task: Task, done: Done<Backup>): void
  /** Reads a backup into this peer's store, and calls `done` once its images are synced to disk. */
  load(place: string, backup: Backup, task: Task, done: Done<void>): void
  verify(place: string, backups: readonly Backup[], task: Task, done: Done<Verified>): void
  /** Deletes the records of backups. Their data stay in the repository until a sweep. */
  forget(place: string, backups: readonly Named[], done: Done<void>): void
  /** Deletes the data that no backup references. The result is `undefined` if the repository is in use. */
  sweep(place: string, task: Task, done: Done<Swept | undefined>): void
  lastDrill(place: string, vm: string, done: Done<Drill | undefined>): void
  noteDrill(place: string, vm: string, drill: Drill, done: Done<void>): void
  /**
   * Lists the stored versions of set-ups, the oldest of each subject first.
   * @param site The id of a site, or `undefined` for all sites.
   */
  setups(place: string, site: string | undefined, done: Done<SetupVersion[]>): void
  /** Returns the content of a version, or `undefined` if it is gone. */
  readSetup(place: string, version: SetupVersion, done: Done<unknown>): void
  writeSetup(place: string, version: SetupVersion, content: object, done: Done<void>): void
  /** Returns the repository's key, unless the repository has none, or already holds it sealed for this owner. */
  keyToSeal(place: string, owner: string, done: Done<string | undefined>): void
  writeSealedKey(place: string, owner: string, key: string, sealed: string, done: Done<void>): void
  /** Reads the newest key of the repository that was sealed for an owner. This works before the repository is opened. */
  sealedKey(place: string, owner: string, login: Login | undefined, done: Done<string | undefined>): void
}
