/**
 * Takes in a guest that comes from another host while it runs there: QEMU reads its memory from a socket, and an export of QEMU's own
 * writes the blocks of its disks that have changed since the images.
 *
 *   a machine waits ──▶ memory and blocks, in any order ──▶ loaded and on disk: held
 *         └──────────────────────┴── a failure: its process is ended, and nothing of it is left
 */
import { rm } from 'node:fs/promises'
import type { IncomingStream } from '../../../../migration/live/migration-stream.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import { connectNbd, type NbdExport } from '../../../../storage/nbd/client.ts'
import type { RunningGuest } from '../frozen-disks.ts'
import type { Qmp } from '../qmp.ts'
import { within } from '../waits.ts'
import { connectMemory } from './memory-socket.ts'
import { setCapabilities } from './migration.ts'

/** QEMU has read everything by then, and restores the devices. */
const LOAD_MS = 30_000

type Waiting = {
  /** Of the guest, for errors. */
  readonly name: string
  /** Where QEMU listens for the memory. */
  readonly memorySocket: string
  readonly diskCount: number
  /** The guest is here. */
  readonly arrived: () => Promise<void>
  readonly failed: () => void
  /** Replaces an error by its cause. */
  readonly explain: (error: unknown) => Promise<unknown>
}

/** Prepares a QEMU that was started with `-incoming defer`. */
export async function receiveGuest(
  { qmp, socket: diskSocket }: RunningGuest,
  waiting: Waiting,
): Promise<IncomingStream> {
  const { name, memorySocket, diskCount, arrived, failed, explain } = waiting
  await setCapabilities(qmp, ['events'])
  const loaded = whenLoaded(qmp, name)
  const disks = await openDisks(qmp, diskSocket, diskCount)
  await rm(memorySocket, { force: true })
  await qmp.execute('migrate-incoming', { uri: `unix:${memorySocket}` })
  const memory = await connectMemory(memorySocket, name)
  let hasEnded = false
  let isHere = false
  const fail = (): void => {
    memory.close()
    // A second migration stream cannot take back what the first one has brought.
    if (!isHere) failed()
  }
  const explained = (step: Promise<void>): Promise<void> =>
    step.catch(async (error: unknown) => {
      throw await explain(error)
    })
  const finish = async (): Promise<void> => {
    if (!hasEnded || isHere)
      throw new GodwitError({ code: 'HYPERVISOR', vm: name, why: 'its memory is not complete' })
    await Promise.all([
      within('loading the guest', LOAD_MS, () => loaded),
      ...disks.map((disk) => disk.flush()),
    ])
    // The guest could not write while another writer has its disks.
    for (const disk of disks) await disk.close()
    await qmp.execute('nbd-server-stop')
    await arrived()
    isHere = true
  }
  return {
    memory: (piece) => explained(memory.write(piece)),
    async memoryEnded() {
      hasEnded = true
      memory.end()
    },
    blocks: (disk, position, content) => explained(diskOf(disks, disk).write(position, content)),
    finish: () => explained(finish()),
    failed: fail,
  }
}

/** QEMU ends when it cannot use what it has read. */
function whenLoaded(qmp: Qmp, vm: string): Promise<void> {
  const loaded = new Promise<void>((resolve, reject) => {
    qmp.onEvent(({ name, data }) => {
      if (name === 'MIGRATION' && data['status'] === 'completed') resolve()
    })
    const why = 'QEMU could not load the guest'
    void qmp.closed.then(() => reject(new GodwitError({ code: 'HYPERVISOR', vm, why })))
  })
  loaded.catch(() => {})
  return loaded
}

async function openDisks(qmp: Qmp, socketPath: string, count: number): Promise<NbdExport[]> {
  await qmp.execute('nbd-server-start', { addr: { type: 'unix', data: { path: socketPath } } })
  const disks: NbdExport[] = []
  for (let index = 0; index < count; index++) {
    const name = `disk${index}`
    await qmp.execute('block-export-add', { type: 'nbd', id: name, 'node-name': name, name, writable: true })
    disks.push(await connectNbd({ at: name, socketPath, name, contexts: [] }))
  }
  return disks
}

function diskOf(disks: readonly NbdExport[], index: number): NbdExport {
  const disk = disks[index]
  if (disk === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: String(index) })
  return disk
}
