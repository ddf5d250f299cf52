/**
 * Port: the storage of one repository's named objects. This is all that a repository needs of a folder (folder.ts) or a
 * bucket (bucket.ts).
 */
import { GodwitError } from '../../protocols/errors.ts'

/** An object in a listing. `changedMs` is its modification time, by the storage's own clock. */
export type Listed = { readonly name: string; readonly bytes: number; readonly changedMs: number }
export type Range = { readonly start: number; readonly length: number }

/**
 * A strongly consistent object store: every later call, even from another host, sees the effect of a call. All methods
 * throw GodwitError on failure.
 */
export type Objects = {
  /** The repository's location as operators write it. */
  readonly place: string
  /** Writes an object atomically. Once written, the object survives a power cut. */
  put(name: string, content: Uint8Array): Promise<void>
  /** Writes the first object of a repository, unless another host has just done so. */
  create(name: string, content: Uint8Array): Promise<void>
  /**
   * Returns an object or a range of it, or `undefined` if the object does not exist. The result is shorter than the
   * range if the object ends early.
   */
  get(name: string, range?: Range): Promise<Buffer | undefined>
  /**
   * Lists all objects below a folder such as `packs/`. With `mustExist`, storage that has real folders throws if the
   * folder is missing.
   */
  list(folder: string, mustExist?: boolean): Promise<Listed[]>
  /** Deletes an object. It also succeeds if the object does not exist. */
  remove(name: string): Promise<void>
  /** Makes a tiny write that changes nothing, to check storage that may answer reads while writes hang. */
  probe?(): Promise<unknown>
  /** Returns whether a `remove` has left an old version of an object, which still takes up space. */
  keepsVersions?(): boolean
}

export const isFolder = (place: string): boolean => place.startsWith('/')

/** Wraps `objects` so that `count` receives the size of each object that is read or written. */
export const counting = (objects: Objects, count: (bytes: number) => void): Objects => ({
  ...objects,
  put: (name, content) => objects.put(name, content).then(() => count(content.length)),
  async get(name, range) {
    const content = await objects.get(name, range)
    count(content?.length ?? 0)
    return content
  },
})

/** The name of the object that marks a folder or a bucket's path as a repository. */
export const MARKER = 'godwit-backup.json'

/** The size limit for objects that are read whole. The largest of them, an index, takes 10 MiB. */
export const OBJECT_BYTES_MAX = 64 * 1024 ** 2

export const DISK_IS_FULL = 'its disk is full'

export const unusable = (place: string, why: string, next?: string): GodwitError =>
  new GodwitError({ code: 'BACKUP_PLACE', place, why, ...(next !== undefined && { next }) })

export const damaged = (place: string, why: string): GodwitError =>
  new GodwitError({ code: 'BACKUP_DAMAGED', place, why })

export const isDamage = (error: unknown): error is GodwitError =>
  error instanceof GodwitError && error.failure.code === 'BACKUP_DAMAGED'

export function ifDamaged(error: unknown): undefined {
  if (!isDamage(error)) throw error
}
