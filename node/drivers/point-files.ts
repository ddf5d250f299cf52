/** The part of a driver (driver.ts) that reads files from the disks of a recovery point. */
import type { DiskState } from '../../protocols/disk-state.ts'
import type { Done } from '../../protocols/outcome.ts'

export type FilesOrder = {
  /** Of the VM, for people. */
  readonly name: string
  /** All of them are on this peer, and stay. */
  readonly disks: DiskState
  /** `get` gives the content of a file, `ls` a line of JSON for each FileEntry. */
  readonly action: 'ls' | 'get'
  readonly path: string
  /** The device that has it, if not those of the guest's operating system. */
  readonly filesystem?: string | undefined
}

export type FileEntry = {
  readonly name: string
  readonly type: string
  /** In octal. */
  readonly mode: string
  /** `uid:gid` */
  readonly owner: string
  readonly bytes: number
  readonly modified: string | null
  /** Of a link. */
  readonly target: string
}

export type Reading = { resume(): void; cancel(): void }

/** @param take Returns false when it wants no more until `resume`. */
export type ReadFiles = (order: FilesOrder, take: (bytes: Uint8Array) => boolean, done: Done<void>) => Reading
