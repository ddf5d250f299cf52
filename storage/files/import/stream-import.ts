/**
 * Imports a raw disk of unknown size from a stream. The hashes of its chunks wait in a temporary file until the size is
 * known, because that determines the form of the manifest.
 */
import { type FileHandle, open, unlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { toPromise } from '../../images/answer-promise.ts'
import type { ManifestDraft } from '../../images/chunk-store.ts'
import { diskBytesFor, dmgFault, fixedVhdBytes, SECTOR_BYTES } from '../../images/file-kinds.ts'
import type { Read } from '../../images/image-reader.ts'
import { dataBytesOf, HASH_BYTES, type Manifest } from '../../images/manifest.ts'
import { type DiskSize, GROUP_CHUNKS, groupChunks, groupCount } from '../../images/merkle.ts'
import type { ByteStream } from './byte-stream.ts'
import { PARTIAL } from '../system/durable.ts'
import type { Ingested, ImportOptions } from './ingest.ts'
import { runJob, type Stores } from './ingest-job.ts'
import { JOB_BYTES, WORKERS } from '../workers/pack-pool.ts'

type Given = {
  readonly stream: ByteStream
  readonly chunkBytes: number
  /** Whether every byte of the stream belongs to the disk, even a footer that looks like a VHD's. */
  readonly isPlain: boolean
  readonly progress?: () => { readonly doneBytes: number; readonly totalBytes: number }
}

let serial = 0

/**
 * Imports a raw disk from a stream.
 * @param folder The folder for the temporary file of chunk hashes.
 */
export async function ingestStream(
  given: Given,
  stores: Stores,
  options: ImportOptions,
  folder: string = tmpdir(),
): Promise<Ingested> {
  const path = join(folder, `hashes-${process.pid}-${++serial}${PARTIAL}`)
  const hashes = await open(path, 'wx+', 0o600)
  await unlink(path)
  const hold = stores.chunks.hold()
  try {
    const { bytes, newBytes, notes } = await storeChunks(given, hashes, stores, options)
    await options.confirm?.()
    await toPromise<void>((done) => stores.chunks.sync(done, hold))
    const manifest = await manifestOf({ bytes, chunkBytes: given.chunkBytes }, hashes, stores)
    return { manifest, dataBytes: dataBytesOf(manifest), newBytes, notes }
  } finally {
    hold.release()
    await hashes.close()
  }
}

async function storeChunks(
  { stream, chunkBytes, isPlain, progress }: Given,
  hashes: FileHandle,
  stores: Stores,
  { onProgress, signal, onFingerprints }: ImportOptions,
): Promise<Pick<Ingested, 'newBytes'> & { bytes: number; notes: string[] }> {
  const jobBytes = Math.max(JOB_BYTES, chunkBytes)
  const notes: string[] = []
  let bytes = 0
  let newBytes = 0
  let isOver = false
  let fault: unknown
  const writes = new Set<Promise<unknown>>()
  const draft = {
    set: (index: number, some: Uint8Array): void => {
      const write = hashes.write(Uint8Array.from(some), 0, some.length, index * HASH_BYTES)
      writes.add(write)
      write.then(
        () => writes.delete(write),
        (error: unknown) => (fault ??= error),
      )
    },
  }
  /** Reads the data for the next job from the stream. Returns `undefined` at the end of the disk. */
  const read = async (): Promise<{ start: number; content: Buffer } | undefined> => {
    if (isOver || fault !== undefined) return undefined
    signal?.throwIfAborted()
    const room = Buffer.allocUnsafeSlow(jobBytes)
    const start = bytes
    const length = await stream.readInto(room)
    isOver = length < jobBytes || (await stream.peek(1)).length === 0
    let end = start + length
    if (isOver) {
      const footer = room.subarray(Math.max(0, length - SECTOR_BYTES), length)
      const fault = isPlain ? undefined : dmgFault(footer)
      if (fault !== undefined) throw new GodwitError({ code: 'IMAGE_INVALID', path: '', why: fault })
      end = (isPlain ? undefined : fixedVhdBytes(footer, end)) ?? diskBytesFor(end)
      if (end > start + length)
        notes.push(
          `its size is no multiple of ${SECTOR_BYTES} bytes: ${end - start - length} zeros were added at its end`,
        )
      // The padding to a whole sector always fits, because the job's buffer is a multiple of the sector size.
      room.fill(0, length)
    }
    if (end > IMAGE_BYTES_MAX) throw tooLarge()
    bytes = end
    return end > start ? { start, content: room.subarray(0, end - start) } : undefined
  }
  let reading: Promise<unknown> = Promise.resolve()
  const inProgress = new Set<ChunkId>()
  const work = async (): Promise<void> => {
    const buffer = { room: new ArrayBuffer(0) }
    for (;;) {
      const next = reading.then(read)
      reading = next.catch(() => {})
      const job = await next
      if (job === undefined) return
      const { start, content } = job
      const first = start / chunkBytes
      const from: Read = (position, into) => {
        into.set(content.subarray(position - start, position - start + into.length))
        return Promise.resolve()
      }
      const addedBytes = await runJob(
        {
          disk: { bytes: start + content.length, chunkBytes, draft },
          job: Array.from({ length: Math.ceil(content.length / chunkBytes) }, (_, i) => first + i),
          from,
          options: onFingerprints === undefined ? {} : { onFingerprints },
          buffer,
        },
        stores,
        inProgress,
      )
      newBytes += addedBytes
      const { doneBytes, totalBytes } = progress?.() ?? { doneBytes: 0, totalBytes: 0 }
      onProgress?.(doneBytes === 0 ? bytes : doneBytes, totalBytes)
    }
  }
  const loops = Array.from({ length: WORKERS * 2 }, () =>
    work().catch((error: unknown) => {
      fault ??= error
      isOver = true
    }),
  )
  await Promise.all(loops)
  await Promise.all(writes)
  signal?.throwIfAborted()
  if (fault !== undefined) throw fault
  return { bytes, newBytes, notes }
}

async function manifestOf(disk: DiskSize, hashes: FileHandle, stores: Stores): Promise<Manifest> {
  const draft = await toPromise<ManifestDraft>((done) => stores.manifests.begin(disk, undefined, done))
  try {
    for (let group = 0; group < groupCount(disk); group++) {
      const some = Buffer.alloc(groupChunks(disk, group) * HASH_BYTES)
      await hashes.read(some, 0, some.length, group * GROUP_CHUNKS * HASH_BYTES)
      draft.set(group * GROUP_CHUNKS, some)
      await setImmediate()
    }
  } catch (error) {
    draft.drop()
    throw error
  }
  return toPromise<Manifest>((done) => draft.finish(done))
}

const tooLarge = (): GodwitError =>
  new GodwitError({ code: 'IMAGE_INVALID', path: '', why: `its disk has more than ${IMAGE_BYTES_MAX} bytes` })
