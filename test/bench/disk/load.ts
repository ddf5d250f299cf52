/**
 * Reads and writes a disk of a running QEMU, which shows the disk as a file (FUSE). The requests take the same way through QEMU's block
 * layer as those of a guest, and follow the disk to its new overlays. No emulated CPU slows them down. One request is in progress at a time.
 */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import { nodesOf, topOf } from '../../../node/drivers/qemu/disks/captures/dirty-bitmaps.ts'
import { connectQmp } from '../../../node/drivers/qemu/qmp.ts'
import { onExit } from '../../lab/lab.ts'

/** Each commit writes blocks of 4 KiB: the next block of a log, and blocks at random places. */
export type Pattern = {
  readonly hasLog: boolean
  readonly randomBlocks: number
  readonly isFlushed: boolean
  /** The time from the start of one commit to the start of the next. */
  readonly everyMs: number
  /** The number of commits. Without it the writes go on until they are stopped. */
  readonly count?: number
}

export type Order =
  | ({ readonly kind: 'write' } & Pattern)
  | { readonly kind: 'read'; readonly isHashed: boolean }
export type Commit = { readonly atMs: number; readonly tookMs: number }

export class Load {
  readonly #path: string
  readonly #forget = onExit(() => this.close())

  private constructor(path: string) {
    this.#path = path
  }

  /** Has the QEMU with this monitor show its first disk at `path`. */
  static async attach(monitor: string, path: string): Promise<Load> {
    writeFileSync(path, '')
    const qmp = await connectQmp(monitor, 'benchmark')
    try {
      await qmp.execute('block-export-add', {
        type: 'fuse',
        id: 'load',
        'node-name': topOf(await nodesOf(qmp), 0)['node-name'],
        mountpoint: path,
        writable: true,
        'allow-other': 'off',
      })
    } finally {
      qmp.close()
    }
    return new Load(path)
  }

  /** Writes until `during` has ended, or without it until the pattern's count is reached. */
  async write(pattern: Pattern, during?: () => Promise<unknown>): Promise<Commit[]> {
    const stop = new Int32Array(new SharedArrayBuffer(4))
    const commits = this.#run<Commit[]>({ kind: 'write', ...pattern }, stop)
    if (during !== undefined)
      await Promise.race([commits, during()]).finally(() => {
        Atomics.store(stop, 0, 1)
        Atomics.notify(stop, 0)
      })
    return commits
  }

  /** Reads the whole disk in order, 1 MiB at a time. */
  async secondsToRead(): Promise<number> {
    return (await this.#run<{ seconds: number }>({ kind: 'read', isHashed: false })).seconds
  }

  /** The SHA-1 hash of the whole disk. */
  async hash(): Promise<string> {
    return (await this.#run<{ hash: string }>({ kind: 'read', isHashed: true })).hash
  }

  async #run<T>(order: Order, stop?: Int32Array): Promise<T> {
    const workerData = { order, path: this.#path, stop }
    const [result] = await once(
      new Worker(new URL('load-thread.ts', import.meta.url), { workerData }),
      'message',
    )
    return result as T
  }

  close(): void {
    this.#forget()
    spawnSync('umount', ['--lazy', '--no-canonicalize', this.#path])
  }
}
