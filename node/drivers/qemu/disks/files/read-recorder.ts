/**
 * Records the order in which the guest of a drill reads its disks, so that a later early start can download them in
 * that order. The guest reads its bases from a socket of this peer, which serves them from the chunk store.
 *
 * A recording ends after READS_MAX chunks, or when it is taken. The socket then stops listening, and the guest switches
 * to the base's file like any guest whose base was served (served-disks.ts). So a check that reads a whole database is
 * not slowed down.
 */
import { hash } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { READS_MAX } from '../../../../../protocols/limits.ts'
import { openContent } from '../../../../../storage/files/export/image-content.ts'
import type { Stores } from '../../../../../storage/files/import/ingest.ts'
import { chunkAt, chunkCount } from '../../../../../storage/images/manifest.ts'
import { manifestOf } from '../../../common/host-files.ts'
import { baseSocket } from '../../../common/machine-folder.ts'
import type { DiskFile } from '../../machine.ts'
import type { Inventory } from '../folder/inventory.ts'
import { type ReadServer, serveReads } from './base-server.ts'

type Recorder = { readonly order: Set<number>; readonly socket: string; readonly server: ReadServer }

export class ReadRecorders {
  readonly #stores: Stores
  /** The recorders of each VM whose reads are recorded, by the slot of the disk. */
  readonly #vms = new Map<VmId, Map<number, Recorder>>()

  constructor(stores: Stores) {
    this.#stores = stores
  }

  begin(vm: VmId): void {
    if (!this.#vms.has(vm)) this.#vms.set(vm, new Map())
  }

  /** Returns the VM's disks, with a recorder under each disk if its reads are to be recorded. */
  async attach(vm: VmId, here: Inventory, files: DiskFile[]): Promise<DiskFile[]> {
    const recorders = this.#vms.get(vm)
    // Only the first start is recorded. A disk may have been merged since then, and a socket would hide its layers.
    if (recorders === undefined || recorders.size > 0) return files
    const attached = files.map(async (file, slot): Promise<DiskFile> => {
      const disk = here.vms.get(vm)?.[slot]
      if (disk === undefined || disk.layers !== undefined) return file
      const base = here.bases.path(disk.image)
      const socket = baseSocket(dirname(base), hash('sha256', `${vm} ${slot}`))
      recorders.set(slot, await this.#serve(disk.image, socket))
      return { ...file, served: { socket, base, mode: 'recorded' } }
    })
    return Promise.all(attached)
  }

  take(vm: VmId): number[][] {
    const reads: (number[] | undefined)[] = []
    for (const [slot, { order, server }] of this.#vms.get(vm) ?? []) {
      server.stopListening()
      reads[slot] = [...order]
    }
    return Array.from(reads, (order = []) => order)
  }

  close(vm: VmId): void {
    for (const { server, socket } of this.#vms.get(vm)?.values() ?? []) {
      server.close()
      void rm(socket, { force: true }).catch(() => {})
    }
    this.#vms.delete(vm)
  }

  async #serve(image: ImageId, socket: string): Promise<Recorder> {
    const manifest = await manifestOf(image, this.#stores)
    const content = await openContent(this.#stores, image)
    const order = new Set<number>()
    const read = async (position: number, length: number): Promise<Uint8Array> => {
      const end = Math.min(chunkCount(manifest), Math.ceil((position + length) / manifest.chunkBytes))
      for (let index = Math.floor(position / manifest.chunkBytes); index < end; index++)
        if (order.size < READS_MAX && chunkAt(manifest, index) !== undefined) order.add(index)
      if (order.size === READS_MAX) server.stopListening()
      try {
        return await content.read(position, length)
      } catch (error) {
        // A read that fails ends the recording too, so that the guest repeats it on the base's file.
        server.stopListening()
        throw error
      }
    }
    const server = await serveReads({ path: image, bytes: manifest.bytes, read }, socket)
    return { order, socket, server }
  }
}
