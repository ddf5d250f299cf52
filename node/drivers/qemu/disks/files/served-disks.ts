/**
 * Guests whose base is still being written read it from a process (base-files.ts). When the file is complete, they switch to
 * it while they run, and need that process no more.
 *
 * Invariant: while this peer runs, a guest that has not switched has a server. base-files.ts sees to that until the file is complete,
 * and this file from then on.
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

export const servedAmong = (disks: QemuMachine['disks']): ServedDisk[] =>
  disks.flatMap(({ served }, index) => (served === undefined ? [] : [{ index, ...served }]))

export class ServedDisks {
  readonly #confinement: MachineRecord['confinement']
  /** Those that are not known to have switched. */
  readonly #disks: Set<ServedDisk>
  /** What ends the servers of this process, by socket. */
  readonly #servers = new Map<string, () => void>()

  constructor({ served = [], confinement }: MachineRecord) {
    this.#confinement = confinement
    // Released versions do not record the socket.
    const socketOf = (base: string): string => baseSocket(dirname(base), basename(base))
    this.#disks = new Set(served.map((disk) => ({ ...disk, socket: disk.socket ?? socketOf(disk.base) })))
  }

  /** Whether all disks read their base from its file. */
  get haveSwitched(): boolean {
    return this.#disks.size === 0
  }

  /** Needs no QMP: QEMU may be waiting for a read. */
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

  /** Switches the disks whose file is complete. */
  async switch(qmp: Qmp): Promise<void> {
    for (const disk of this.#disks) {
      if (!(await exists(disk.base))) continue
      if (this.#confinement !== undefined) await lendBase(this.#confinement, disk)
      await switchToFile(qmp, disk)
      this.#disks.delete(disk)
    }
    if (this.#disks.size === 0) this.close()
  }

  /** Other guests that read from one of the servers start their own. */
  close(): void {
    this.#disks.clear()
    for (const close of this.#servers.values()) close()
    this.#servers.clear()
  }
}

async function switchToFile(qmp: Qmp, { index, base }: ServedDisk): Promise<void> {
  const nodes = await nodesOf(qmp)
  const has = (name: string): boolean => nodes.some((node) => node['node-name'] === name)
  const [served, written] = [`disk${index}-served`, `disk${index}-base`]
  // An earlier peer may have done a part of it.
  if (!has(served)) return
  if (!has(written))
    await tryingRing(async (hasRing) => {
      const node = backingNode([{ path: base, ...(await accessToRead(base, hasRing)) }])
      await qmp.execute('blockdev-add', { ...node, 'node-name': written })
    })
  await qmp.execute('blockdev-reopen', { options: [diskNode('qcow2', index, `disk${index}-file`, written)] })
  await qmp.execute('blockdev-del', { 'node-name': served })
}
