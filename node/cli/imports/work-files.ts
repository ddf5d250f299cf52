/**
 * The temporary files of an import. On Linux they are unlinked at once, so they disappear even if the command is
 * killed.
 */
import { type FileHandle, open, readlink, realpath, statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { DISK_RESERVE_SHARE, IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { ByteStream, type Parts } from '../../../storage/files/import/byte-stream.ts'
import type { Packing } from '../../../storage/images/file-kinds.ts'
import { unpack } from '../../../storage/files/import/unpacker.ts'
import { errorEnvelope } from '../../endpoints/control/envelope.ts'
import { MIB, refuse } from '../../vm/imports/foreign-vm.ts'
import { Refused } from '../failures.ts'
import { isZeros } from '../../../storage/zeros.ts'
import { writeAt } from '../../../storage/files/system/full-writes.ts'

/** An open temporary file. The peer can open the same file under `path`. */
export type WorkFile = { readonly handle: FileHandle; readonly path: string }

export class WorkFiles {
  readonly #folder: string
  readonly #files = new Map<string, FileHandle>()
  readonly #stops: (() => void)[] = []
  #uncheckedBytes = Infinity

  constructor(folder: string) {
    this.#folder = folder
  }

  async create(): Promise<WorkFile> {
    const name = join(await realpath(this.#folder), `godwit-import-${crypto.randomUUID()}`)
    const handle = await open(name, 'wx+', 0o600)
    // Only Linux has a path to an unlinked file. The pid comes from /proc/self and not process.pid, because /proc may
    // belong to an outer PID namespace.
    const path = process.platform === 'linux' ? `/proc/${await readlink('/proc/self')}/fd/${handle.fd}` : name
    if (path !== name) await unlink(name)
    this.#files.set(path, handle)
    return { handle, path }
  }

  /** @throws Refused DISK_FULL while a reserve is still free, because guests may write to the same disk. */
  async checkRoom(bytes: number): Promise<void> {
    const { bavail, blocks, bsize } = await statfs(this.#folder)
    if (bavail - bytes / bsize < blocks * DISK_RESERVE_SHARE) throw this.#full()
  }

  /** Writes to a temporary file, if there is room. */
  async write({ handle }: WorkFile, bytes: Buffer, position: number): Promise<void> {
    this.#uncheckedBytes += bytes.length
    if (this.#uncheckedBytes >= MIB) {
      this.#uncheckedBytes = 0
      await this.checkRoom(bytes.length)
    }
    try {
      await writeAt(handle, bytes, position)
    } catch (error) {
      throw ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '') ? this.#full() : error
    }
  }

  /**
   * Copies a stream into a new sparse temporary file.
   * @returns The path of the copy.
   */
  async copy(parts: Parts, bytesMax = IMAGE_BYTES_MAX): Promise<string> {
    const file = await this.create()
    const stream = new ByteStream(parts)
    const room = Buffer.alloc(MIB)
    for (let length = await stream.readInto(room); length > 0; length = await stream.readInto(room)) {
      if (stream.position > bytesMax)
        refuse(`it unpacks to more than its limit of ${Math.ceil(bytesMax / MIB)} MiB`)
      if (!isZeros(room, 0, length))
        await this.write(file, room.subarray(0, length), stream.position - length)
    }
    await file.handle.truncate(stream.position)
    return file.path
  }

  unpacked(by: Packing, from: Parts): Parts {
    const { close, parts } = unpack(by, from, '')
    this.#stops.push(close)
    return parts
  }

  /** Closes and deletes a temporary file. Any other path, such as the operator's own file, is ignored. */
  async release(path: string): Promise<void> {
    await this.#files.get(path)?.close()
    if (this.#files.delete(path) && process.platform !== 'linux') await unlink(path)
  }

  async close(): Promise<void> {
    for (const stop of this.#stops) stop()
    for (const path of this.#files.keys()) await this.release(path)
  }

  #full(): Refused {
    const envelope = errorEnvelope({ code: 'DISK_FULL', path: this.#folder }, '')
    return new Refused({
      ...envelope,
      next: 'the same with --work-dir FOLDER, where the data of its disks has room',
    })
  }
}
