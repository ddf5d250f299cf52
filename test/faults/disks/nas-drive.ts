/** A drive that its host reaches through NFS 4.2. It needs the NFS server of test/lab/user-mode-host.ts. */
import { randomUUID } from 'node:crypto'
import { Drive, shell } from './drive.ts'

/**
 * `folder` is the server's own mount of the drive, and the lab's faults strike there. So a power cut hits the host and its NAS together,
 * and loses what either has not synced.
 */
export class NasDrive extends Drive {
  readonly #mountPoint: string

  constructor(mountPoint: string, mib: number) {
    super(`${mountPoint}-nas`, 'ext4', mib)
    this.#mountPoint = mountPoint
  }

  override get mountPoint(): string {
    return this.#mountPoint
  }

  override async mount(): Promise<void> {
    await super.mount()
    await this.#share()
  }

  override async unmount(): Promise<boolean> {
    try {
      await shell(`umount ${this.#mountPoint}`)
    } catch {
      return false
    }
    await this.#unshare()
    await shell(`umount --lazy ${this.folder}`)
    return true
  }

  override async regainPower(): Promise<void> {
    await shell(`umount --lazy ${this.#mountPoint}`)
    await this.#unshare()
    await super.regainPower()
  }

  override async replaceByCopy(copier: string): Promise<void> {
    await super.replaceByCopy(copier)
    await this.#share()
  }

  override async exchangeInodes(): Promise<void> {
    await super.exchangeInodes()
    await this.#share()
  }

  override async close(): Promise<void> {
    await shell(`umount --lazy ${this.#mountPoint} || :`)
    await this.#unshare().catch(() => {})
    await super.close()
  }

  /** Each export has a new id, so that the client uses nothing that it has cached from an earlier mount. */
  async #share(): Promise<void> {
    await shell(
      `mkdir -p ${this.#mountPoint}`,
      `exportfs -o rw,sync,no_root_squash,no_subtree_check,fsid=${randomUUID()} 127.0.0.1:${this.folder}`,
      `mount -t nfs -o vers=4.2 127.0.0.1:${this.folder} ${this.#mountPoint}`,
    )
  }

  async #unshare(): Promise<void> {
    await shell(`exportfs -u 127.0.0.1:${this.folder}`)
  }
}
