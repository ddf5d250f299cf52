/** Port: the named objects of one place. A repository needs no more than this of a folder (folder.ts) or a bucket (bucket.ts). */
import { GodwitError } from '../../protocols/errors.ts'

/** `changedMs`: by the clock of the place. */
export type Listed = { readonly name: string; readonly bytes: number; readonly changedMs: number }
export type Range = { readonly start: number; readonly length: number }

/** What one call has done, every later call sees, also from another host. All throw GodwitError. */
export type Objects = {
  /** As operators write it. */
  readonly place: string
  /** The object appears whole or not at all, and then survives a power cut. */
  put(name: string, content: Uint8Array): Promise<void>
  /** Writes the first object of a repository, unless another host has just done so. */
  create(name: string, content: Uint8Array): Promise<void>
  /** Undefined if there is none. Fewer bytes than the range has if the object ends early. */
  get(name: string, range?: Range): Promise<Buffer | undefined>
  /** All objects below a folder such as `packs/`. With `mustExist`, a place that has real folders throws if this one is missing. */
  list(folder: string, mustExist?: boolean): Promise<Listed[]>
  /** Also done if there is none. */
  remove(name: string): Promise<void>
  /** For a place that may answer reads while writes hang: a tiny write that changes nothing. */
  probe?(): Promise<unknown>
  /** Whether a `remove` has left an old version, which still takes room. */
  keepsVersions?(): boolean
}

export const isFolder = (place: string): boolean => place.startsWith('/')

/** The same objects; `count` gets the size of each that is read or written. */
export const counting = (objects: Objects, count: (bytes: number) => void): Objects => ({
  ...objects,
  put: (name, content) => objects.put(name, content).then(() => count(content.length)),
  async get(name, range) {
    const content = await objects.get(name, range)
    count(content?.length ?? 0)
    return content
  },
})

/** The object that makes a place a repository. */
export const MARKER = 'godwit-backup.json'

/** For objects that are read whole. An index, the largest, takes 10 MiB. */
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

/** Hides the round trips to a bucket. */
const AT_ONCE = 8

export async function mapAtOnce<T, R>(items: readonly T[], run: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = []
  for (let at = 0; at < items.length; at += AT_ONCE)
    for (const each of await Promise.allSettled(items.slice(at, at + AT_ONCE).map(run))) {
      if (each.status === 'rejected') throw each.reason
      results.push(each.value)
    }
  return results
}
