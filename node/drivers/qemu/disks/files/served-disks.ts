/**
 * Switches running guests from a served base to the finished base file. While a base is being written, guests read it
 * from the writer process (base-files.ts). After the switch they do not need that process.
 *
 * Invariant: while this peer runs, a guest that has not switched has a server. base-files.ts ensures that until the
 * file is complete, and this file from then on.
 */
import { basename, dirname } from 'node:path'
import { exists } from '../../../../../storage/files/system/durable.ts'
import { serveBase } from './base-server.ts'
import { lendBase } from '../../confinement.ts'
import { nodesOf } from '../captures/dirty-bitmaps.ts'
import { accessToRead, tryingRing } from './file-access.ts'
import { backingNode, diskNode } from '../../layouts/parts.ts'
import { baseSocket, type MachineRecord } from '../../../common/machine-folder.ts'
import type { QemuMachine, ServedDisk } from '../../machine.ts'
import type { Qmp } from '../../qmp.ts'
import { isListening } from '../../../common/sockets.ts'

/** How long after a disk's switch to its file an error may still come from a read of the socket. */
const LATE_ERROR_MS = 30_000

export const servedAmong = (disks: QemuMachine['disks']): ServedDisk[] =>
  disks.flatMap(({ served }, index) => (served === undefined ? [] : [{ index, ...served }]))

export class ServedDisks {
  readonly #confinement: MachineRecord['confinement']
  /** The disks that are not yet known to have switched from an NBD socket to their finished base file. */
  readonly #disks: Set<ServedDisk>
  /** The functions that close the NBD servers in this process, by socket path. */
  readonly #servers = new Map<string, () => void>()
  /** The time until which a failed read may mean that data had not been downloaded. */
  #earlyUntilMs = 0

  constructor({ served = [], confinement }: MachineRecord) {
    this.#confinement = confinement
    // Records from older releases lack the socket path, so it is derived from the path of the base.
    const socketOf = (base: string): string => baseSocket(dirname(base), basename(base))
    this.#disks = new Set(served.map((disk) => ({ ...disk, socket: disk.socket ?? socketOf(disk.base) })))
  }

  /** Whether all disks read their base file directly, and no longer over NBD from the process that writes it. */
  get haveSwitched(): boolean {
    return this.#disks.size === 0
  }

  /** The bases on which the guest has started before their images were complete, and which it reads from a socket. */
  get earlyBases(): string[] {
    return [...this.#disks].flatMap(({ base, mode }) => (mode === 'early' ? base : []))
  }

  /** Whether a disk error may mean that the guest has read data that had not been downloaded. */
  get mayLackData(): boolean {
    return this.earlyBases.length > 0 || performance.now() < this.#earlyUntilMs
  }

  /**
   * Starts an NBD server for each complete base file that the guest still reads through a socket, if its server has
   * ended. It does not use QMP, because QEMU may be blocked on a read.
   */
  async serve(): Promise<void> {
    for (const disk of this.#disks) {
      const { base, socket } = disk
      if ((await exists(base)) && !(await isListening(socket))) {
        const close = await serveBase(base, socket)
        this.#servers.get(socket)?.()
        this.#servers.set(socket, close)
        if (this.#disks.size === 0) return this.close()
      }
      if (this.#confinement !== undefined) await lendBase(this.#confinement, disk)
    }
  }

  /**
   * Switches each disk whose base file is complete from the NBD socket of the process that wrote the file to the file
   * itself.
   */
  async switch(qmp: Qmp): Promise<void> {
    for (const disk of this.#disks) {
      // A recording has ended once `serve` has taken its socket over.
      const isRecorded = disk.mode === 'recorded' && !this.#servers.has(disk.socket)
      if (isRecorded || !(await exists(disk.base))) continue
      if (this.#confinement !== undefined) await lendBase(this.#confinement, disk)
      await switchToFile(qmp, disk)
      if (disk.mode === 'early') this.#earlyUntilMs = performance.now() + LATE_ERROR_MS
      this.#disks.delete(disk)
    }
    if (this.#disks.size === 0) this.close()
  }

  /** Closes this guest's servers. If another guest reads from such a server, its own `ServedDisks` starts a new server. */
  close(): void {
    this.#disks.clear()
    for (const close of this.#servers.values()) close()
    this.#servers.clear()
  }
}

async function switchToFile(qmp: Qmp, { index, base }: ServedDisk): Promise<void> {
  const nodes = await nodesOf(qmp)
  const has = (name: string): boolean => nodes.some((node) => node['node-name'] === name)
  const served = `disk${index}-served`
  const written = `disk${index}-base`
  // Each step of the switch from the NBD socket to the base file is checked first, because the peer may have done it
  // before a restart.
  if (!has(served)) return
  if (!has(written))
    await tryingRing(async (hasRing) => {
      const node = backingNode([{ path: base, ...(await accessToRead(base, hasRing)) }])
      await qmp.execute('blockdev-add', { ...node, 'node-name': written })
    })
  await qmp.execute('blockdev-reopen', { options: [diskNode('qcow2', index, `disk${index}-file`, written)] })
  await qmp.execute('blockdev-del', { 'node-name': served })
}
