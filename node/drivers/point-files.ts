/** The part of a driver (driver.ts) that reads files from the disks of a recovery point. */
import type { DiskState } from '../../protocols/disk-state.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { VmSpec } from '../vm/spec/spec.ts'

export type FilesOrder = {
  /** The VM's name, for messages. */
  readonly name: string
  /** The images of the recovery point's disks. All must be on this peer, and stay there during the read. */
  readonly disks: DiskState
  /** The spec that belongs to these disks. */
  readonly spec: VmSpec
  /** `get` gives the content of a file, `tar` an archive of a folder, and `ls` a line of JSON for each FileEntry. */
  readonly action: 'ls' | 'get' | 'tar'
  readonly path: string
  /**
   * The device whose file system is read. By default, the file systems that the guest's operating system mounts are
   * read.
   */
  readonly filesystem?: string | undefined
  /** The sidecar whose tree is read, instead of the main container's. */
  readonly sidecar?: string | undefined
}

export type FileEntry = {
  readonly name: string
  readonly type: string
  /** The file's permissions, in octal. */
  readonly mode: string
  /** The file's owner, as `uid:gid`. */
  readonly owner: string
  readonly bytes: number
  readonly modified: string | null
  /** The target, if the file is a symbolic link. */
  readonly target: string
}

/** A reader stays this long after a command, because its start takes seconds, and a search for a file takes several commands. */
export const READER_KEPT_MS = 60_000

export type Reading = {
  resume(): void
  cancel(): void
  /** Ends the reader that has stayed after this reading, unless it answers another command. */
  dismiss?(): void
}

/**
 * Streams a file or a directory listing to `take`. The failure FILES_PARTIAL follows an answer that was sent to its end,
 * and names what that answer lacks.
 * @param take Returns false to pause the stream until `resume`.
 */
export type ReadFiles = (order: FilesOrder, take: (bytes: Uint8Array) => boolean, done: Done<void>) => Reading
