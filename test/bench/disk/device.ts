/** An ext4 file system on a loop device with direct I/O. Only the benchmark uses it, so the device's counters are the benchmark's own. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, statSync } from 'node:fs'
import { basename } from 'node:path'
import { onExit } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'

const MIB = 1024 ** 2
const SECTOR_BYTES = 512
/** A slow disk writes the whole device in this time. */
const WRITE_MS = 1_800_000

export class Device {
  readonly folder: string
  readonly #name: string
  readonly #forget = onExit(() => this.close())

  private constructor(folder: string, name: string) {
    this.folder = folder
    this.#name = name
  }

  /** @param file The file under the device. It is used again if it has the right size. */
  static async make(file: string, mib: number, folder: string): Promise<Device> {
    // If the file had holes, each first write to a block would also wait for the journal of the file system around it.
    if (statSync(file, { throwIfNoEntry: false })?.size !== mib * MIB)
      await run(
        [`dd if=/dev/zero of='${file}' bs=1M count=${mib} oflag=direct conv=fsync status=none`],
        WRITE_MS,
      )
    mkdirSync(folder)
    const path = (await run([`losetup --find --show --direct-io=on '${file}'`])).trim()
    try {
      await run(
        [
          `mkfs.ext4 -q -F -m 0 -E nodiscard,lazy_journal_init=1 ${path}`,
          `mount -o noinit_itable ${path} '${folder}'`,
        ],
        WRITE_MS,
      )
    } finally {
      // The kernel keeps a mounted device until it is unmounted.
      await run([`losetup --detach ${path}`])
    }
    return new Device(folder, basename(path))
  }

  /** Syncs the file system, and returns the bytes that have been written to the device so far. */
  async writtenBytes(): Promise<number> {
    await run([`sync -f '${this.folder}'`], WRITE_MS)
    const counters = readFileSync(`/sys/class/block/${this.#name}/stat`, 'latin1').trim().split(/\s+/)
    return SECTOR_BYTES * Number(counters[6])
  }

  close(): void {
    this.#forget()
    spawnSync('umount', ['--lazy', this.folder])
  }
}
