/**
 * Receives a guest in a live move. QEMU reads the memory from a local socket, or directly from the source's QEMU. The
 * disk blocks that have changed since the images are written through QEMU's NBD server.
 *
 *   a machine waits ──▶ memory and blocks, in any order ──▶ loaded and on disk: held
 *         └──────────────────────┴── a failure: its process is ended, and nothing of it is left
 */
import { rm } from 'node:fs/promises'
import type { IncomingStream } from '../../../../migration/live/migration-stream.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { DirectAddress } from '../../../../protocols/move/messages.ts'
import type { NbdExport } from '../../../../storage/nbd/client.ts'
import { qemuFailure } from '../../common/failures.ts'
import type { Guest } from '../guest.ts'
import { startNbdServer } from '../nbd-server.ts'
import { nextEvent, type Qmp } from '../qmp.ts'
import { within } from '../../common/waits.ts'
import { forgetKey } from '../pairing/copy-address.ts'
import { listenDirectly, type Listening } from './direct-stream.ts'
import { causeOf } from './last-words.ts'
import { connectMemory, type IncomingMemory } from './memory-socket.ts'
import { setCapabilities, usePlainStream } from './migration.ts'

/** The time that QEMU gets to restore the guest's devices after it has read the whole stream. */
const LOAD_MS = 30_000

/**
 * Prepares a QEMU that was started with `-incoming defer`.
 *
 * @param arrived Is called when the guest's memory and disks are complete.
 * @param listening Where the source's QEMU may connect. If this QEMU cannot listen there, it reads from a local socket.
 */
export async function receiveGuest(
  guest: Guest,
  diskCount: number,
  arrived: () => Promise<void>,
  listening?: Listening,
): Promise<IncomingStream & { readonly direct: DirectAddress | undefined }> {
  const { name } = guest.record
  const access = await guest.access()
  if (access === undefined) throw qemuFailure(name, 'its QEMU has ended')
  const { qmp } = access
  await setCapabilities(qmp, ['events'])
  const loaded = whenLoaded(qmp, name)
  const open = await startNbdServer(qmp, access.socket)
  const disks: NbdExport[] = []
  for (let index = 0; index < diskCount; index++)
    disks.push(await open(`disk${index}`, `disk${index}`, [], { writable: true }))
  const direct = listening && (await listenDirectly(qmp, listening, guest.keyPlace).catch(() => undefined))
  const memory = direct === undefined ? await listenLocally(guest, qmp) : undefined
  let hasEnded = false
  let isHere = false
  const fail = (): void => {
    memory?.close()
    // A guest that has arrived is not killed, so the failure of a second migration stream cannot undo the first.
    if (!isHere) guest.process.kill().catch(() => {})
  }
  const explained = (step: Promise<void>): Promise<void> =>
    step.catch(async (error: unknown) => {
      throw await causeOf(error, guest, qmp, 'destination')
    })
  const finish = async (): Promise<void> => {
    if (!hasEnded || isHere) throw qemuFailure(name, 'its memory is not complete')
    await Promise.all([
      within('loading the guest', LOAD_MS, () => loaded),
      ...disks.map((disk) => disk.flush()),
    ])
    // The NBD exports are closed, because the guest cannot write while its disks have another writer.
    for (const disk of disks) await disk.close()
    await qmp.execute('nbd-server-stop')
    await arrived()
    isHere = true
    // QEMU's multifd and TLS settings are reset once this host has taken over the guest, because a peer of an earlier
    // release would not reset them.
    if (direct !== undefined)
      guest.woken.then(() => Promise.all([forgetKey(guest.keyPlace), usePlainStream(qmp)])).catch(() => {})
  }
  return {
    direct,
    memory: (piece) =>
      explained(memory?.write(piece) ?? Promise.reject(qemuFailure(name, 'its memory comes on two paths'))),
    async memoryEnded() {
      hasEnded = true
      memory?.end()
    },
    blocks: (disk, position, content) => explained(diskOf(disks, disk).write(position, content)),
    finish: () => explained(finish()),
    failed: fail,
  }
}

async function listenLocally({ folder, record }: Guest, qmp: Qmp): Promise<IncomingMemory> {
  const path = folder.socket('memory')
  await rm(path, { force: true })
  await usePlainStream(qmp)
  await qmp.execute('migrate-incoming', { uri: `unix:${path}` })
  return connectMemory(path, record.name)
}

/** Resolves when QEMU has loaded the guest. Rejects if QEMU exits, which it does when it cannot use the stream. */
function whenLoaded(qmp: Qmp, vm: string): Promise<void> {
  const ended = qmp.closed.then(() => Promise.reject(qemuFailure(vm, 'QEMU could not load the guest')))
  const loaded = Promise.race([nextEvent(qmp, 'MIGRATION', { status: 'completed' }), ended])
  loaded.catch(() => {})
  return loaded
}

function diskOf(disks: readonly NbdExport[], index: number): NbdExport {
  const disk = disks[index]
  if (disk === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: String(index) })
  return disk
}
