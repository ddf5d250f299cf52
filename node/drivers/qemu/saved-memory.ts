/**
 * Saves and loads the memory of a snapshot. The migration stream of the paused guest is stored as an image
 * (memory-image.ts).
 *
 * Invariant: memory is loaded only over the disks that it was saved with. `resume.json` in the machine folder requests
 * the load. That file is written while the VM has no disks, and is durably deleted before any guest runs on them.
 */
import { type FileHandle, mkdir, rm } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import { z } from 'zod'
import { MemoryImageWriter, memoryStream, type Write } from './memory-image.ts'
import type { DiskImage } from '../../../protocols/disk-state.ts'
import { describeFailure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { ByteStream } from '../../../storage/files/import/byte-stream.ts'
import { exists, syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import type { Stores } from '../../../storage/files/import/ingest.ts'
import { ingestStream } from '../../../storage/files/import/stream-import.ts'
import { openContent } from '../../../storage/files/export/image-content.ts'
import { changedKeys } from '../../vm/spec/changed-spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { ResumeFrom } from '../moment.ts'
import { qemuFailure } from '../common/failures.ts'
import type { Guest } from './guest.ts'
import { freeBytes, readJson } from '../common/host-files.ts'
import { type MachineFolder, newestEpoch } from '../common/machine-folder.ts'
import type { QemuMachine } from './machine.ts'
import { nextEvent, type Qmp } from './qmp.ts'
import { connectTo } from '../common/sockets.ts'
import { causeOf } from './transfer/last-words.ts'
import { serveMemory } from './transfer/memory-socket.ts'
import { migrationOf, setCapabilities, usePlainStream } from './transfer/migration.ts'
import { unlessAborted, within } from '../common/waits.ts'
import type { OnProgress } from '../common/work.ts'
import { writeAt } from '../../../storage/files/system/full-writes.ts'

/** Saving or loading a guest's memory fails when no byte has passed to or from QEMU for this long. */
const STALL_MS = 30_000
/** The disk space that must stay free in addition to the saved memory, so that no guest is paused for a full disk. */
const SPARE_BYTES = 256 * 1024 ** 2
const RESUME = 'resume.json'

const sizeSchema = z.object({ 'base-memory': z.number(), 'plugged-memory': z.number().default(0) })

/**
 * Checks that the folder has space for the guest's memory twice: in a temporary file and in the store.
 * @throws GodwitError DISK_FULL
 */
export async function checkRoom(qmp: Qmp, folder: string): Promise<void> {
  const size = sizeSchema.parse(await qmp.execute('query-memory-size-summary'))
  if ((await freeBytes(folder)) < 2 * (size['base-memory'] + size['plugged-memory']) + SPARE_BYTES)
    throw new GodwitError({ code: 'DISK_FULL', path: folder })
}

type Source = { readonly name: string; readonly qmp: Qmp; readonly memorySocket: string }

/**
 * Saves a paused guest's memory to a temporary file. Writing straight to the store would prolong the pause, because the
 * store compresses. After a failure the caller must cancel the migration.
 */
export async function saveMemory(
  { memorySocket, name, qmp }: Source,
  file: FileHandle,
  signal: AbortSignal,
  onProgress?: OnProgress,
): Promise<void> {
  let doneBytes = 0
  const writer = new MemoryImageWriter()
  const write = async (writes: readonly Write[]): Promise<void> => {
    for (const { content, position } of writes) await writeAt(file, content, position)
  }
  await setCapabilities(qmp, ['events'])
  await setCapabilities(qmp, ['pause-before-switchover', 'auto-converge'], false)
  await usePlainStream(qmp)
  await qmp.execute('migrate-set-parameters', { 'max-bandwidth': 0 })
  let progressed = (): void => {}
  const memory = await serveMemory(memorySocket, (piece) => {
    progressed()
    onProgress?.((doneBytes += piece.length), 0)
    return write(writer.feed(piece))
  })
  const ending = new AbortController()
  const next = (status: string): Promise<void> => nextEvent(qmp, 'MIGRATION', { status }, ending.signal)
  const migrate = async (): Promise<void> => {
    const ended = Promise.race([next('completed'), next('failed'), next('cancelled'), qmp.closed])
    await qmp.execute('migrate', { uri: `unix:${memorySocket}` })
    await Promise.race([ended, memory.ended.then(() => ended)])
    const { status, 'error-desc': why = status } = await migrationOf(qmp)
    if (status !== 'completed') throw qemuFailure(name, `its memory was not saved: ${why}`)
    await memory.ended
  }
  try {
    await within(`saving the memory of ${name}`, STALL_MS, (each) => {
      progressed = each
      return unlessAborted(signal, migrate())
    })
    await write(writer.end())
  } finally {
    ending.abort()
    await memory.close()
  }
}

export async function storeMemory(
  file: FileHandle,
  {
    folder,
    onProgress,
    stores,
  }: { readonly folder: string; readonly onProgress?: OnProgress; readonly stores: Stores },
  signal: AbortSignal,
): Promise<DiskImage> {
  const parts = file.createReadStream({ start: 0, autoClose: false, highWaterMark: 4 * CHUNK_BYTES })
  const given = { stream: new ByteStream(parts), chunkBytes: CHUNK_BYTES, isPlain: true }
  const { manifest } = await ingestStream(
    given,
    stores,
    { signal, ...(onProgress && { onProgress }) },
    folder,
  ).finally(() => parts.destroy())
  return { image: manifest.image, bytes: manifest.bytes }
}

/**
 * The content of resume.json. `after` is the epoch of the VM's latest start on this host when the file was written. It
 * reveals a later start by an older release, which does not delete the file.
 */
const resumeSchema = z.object({ image: z.string(), spec: z.string(), after: z.string() })

const newestStart = async (folder: MachineFolder): Promise<string> => String(await newestEpoch(folder))

export async function expectMemory(folder: MachineFolder, saved: Parameters<ResumeFrom>[1]): Promise<void> {
  if (saved === undefined) return forgetMemory(folder)
  const text = JSON.stringify({ ...saved, after: await newestStart(folder) })
  await mkdir(folder.path, { recursive: true, mode: 0o700 })
  await writeWhole(folder.file(RESUME), (file) => file.writeFile(text))
}

/**
 * Returns the memory image from which this start resumes. Returns undefined if the guest must boot, for example because
 * its hardware has changed.
 */
export async function expectedMemory(
  folder: MachineFolder,
  machine: QemuMachine,
): Promise<string | undefined> {
  const saved = await readJson(folder.file(RESUME), resumeSchema, (text) => JSON.parse(text))
  // `cloudInit` is left out of the comparison, because the machine's spec contains the user data, and a stored spec
  // only refers to it.
  const changed = saved && changedKeys(specOf(saved), { ...machine.spec, cloudInit: specOf(saved).cloudInit })
  if (changed?.atNextStart.length === 0 && saved?.after === (await newestStart(folder))) return saved.image
  await forgetMemory(folder)
  return undefined
}

async function forgetMemory(folder: MachineFolder): Promise<void> {
  if (!(await exists(folder.file(RESUME)))) return
  await rm(folder.file(RESUME))
  await syncFolder(folder.path)
}

/**
 * Loads a snapshot's memory into a waiting QEMU, and resumes the guest. After a failure its process has ended, and the
 * next start boots.
 */
export async function resumeGuest(
  guest: Guest,
  stores: Stores,
  image: string,
  onProgress: OnProgress,
): Promise<void> {
  const { folder, record } = guest
  try {
    await load(guest, stores, image, onProgress)
    await forgetMemory(folder)
    await guest.completeArrival()
    await guest.wake(record.epoch)
  } catch (error) {
    await guest.process.kill()
    await forgetMemory(folder)
    const failure = failureOf(error)
    const why = failure.code === 'HYPERVISOR' ? failure.why : describeFailure(failure)
    throw qemuFailure(record.name, `this host cannot load the memory of the snapshot, so it boots: ${why}`)
  }
}

async function load(guest: Guest, stores: Stores, image: string, onProgress: OnProgress): Promise<void> {
  const qmp = await guest.process.connected()
  const path = guest.folder.socket('memory')
  const { name } = guest.record
  const content = await openContent(stores, image)
  const feed = async (progressed: () => void): Promise<void> => {
    await setCapabilities(qmp, ['events'])
    const loaded = nextEvent(qmp, 'MIGRATION', { status: 'completed' }).then(() => true)
    await rm(path, { force: true })
    await qmp.execute('migrate-incoming', { uri: `unix:${path}` })
    const socket = await connectTo(path)
    socket.on('drain', progressed).on('drain', () => onProgress(socket.bytesWritten, 0))
    let fault: unknown
    // A write error counts only if the load fails. QEMU may close the socket after the device state, because it does
    // not need the description that follows.
    pipeline(memoryStream(content), socket).catch((error: unknown) => (fault = error))
    if (await Promise.race([loaded, qmp.closed]).finally(() => socket.destroy())) return
    throw fault instanceof GodwitError ? fault : qemuFailure(name, 'its QEMU has ended')
  }
  await within(`loading the memory of ${name}`, STALL_MS, feed).catch(async (error: unknown) => {
    throw await causeOf(error, guest, qmp, 'destination')
  })
}
