/** Many images, or a large one, hold the event loop for moments only, so pings, votes and the API go on. */
import { hash } from 'node:crypto'
import { closeSync, ftruncateSync, openSync, writeSync } from 'node:fs'
import { mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { HeldImages } from '../../../../node/features/images/store/held-images.ts'
import { imageFiles } from '../../../../node/drivers/image-files.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import { CHUNK_BYTES } from '../../../../protocols/limits.ts'
import { openBlockLists } from '../../../../storage/files/manifests/block-list-store.ts'
import { openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { encodeHead, placesOf } from '../../../../storage/files/manifests/manifest-file.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import type { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import { markChunks } from '../../../../storage/images/mark.ts'
import {
  chunkCount,
  type DiskSize,
  groupCount,
  HASH_BYTES,
  imageOf,
  leafOf,
  leavesOf,
  nodeOver,
  PART_BYTES,
} from '../../../../storage/images/merkle.ts'
import { clock } from '../../../bench/loopback/ports.ts'
import { folderOf } from '../../../storage/folder.ts'
import { valueOf } from '../../drivers/qemu/outcome.ts'
import { Runner } from '../../../../node/base/routine.ts'

const GIB = 1024 ** 3
const TIB = 1024 ** 4
const TASK_MS_MAX = 50
const LIST_MS_MAX = 200

/**
 * Runs `work`, and checks the longest turn of the event loop. CPU time of this thread, because other processes may
 * delay a turn.
 */
async function inTurns<T>(t: ExecutionContext, what: string, work: () => Promise<T>): Promise<T> {
  let longestMs = 0
  let isOver = false
  let before = cpuMs()
  const look = (): void => {
    const now = cpuMs()
    longestMs = Math.max(longestMs, now - before)
    before = now
    if (!isOver) nextTurn()
  }
  // Without a reference it lets the loop sleep between two turns.
  const nextTurn = (): unknown => setImmediate(look).unref()
  nextTurn()
  try {
    return await work()
  } finally {
    look()
    isOver = true
    t.log(`${what}: ${longestMs.toFixed(1)} ms at most`)
    t.true(longestMs < TASK_MS_MAX, `${what} holds the event loop for ${longestMs.toFixed(1)} ms`)
  }
}

function cpuMs(): number {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1_000
}

async function storesIn(t: ExecutionContext, prepare: (manifests: string) => void = () => {}) {
  const folder = await folderOf(t)
  await mkdir(join(folder, 'manifests'))
  prepare(join(folder, 'manifests'))
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
  const store = { recovered: () => [], write: () => {} }
  return { folder, chunks, manifests, held: new HeldImages({ chunks, manifests, store }) }
}

/** Writes the manifest of a disk whose first chunk has content. To import so many takes minutes. */
function writeManifest(folder: string, size: DiskSize, zeros: ZeroTree, seed: number): void {
  const part = Buffer.alloc(PART_BYTES)
  part.set(hash('sha256', `${seed}`, 'buffer'))
  const leaves = Buffer.from(zeros.leaves)
  const tops = Buffer.from(zeros.tops)
  leaves.set(leafOf(part))
  tops.set(nodeOver(leaves.subarray(0, PART_BYTES)))
  const image = imageOf(size, tops)
  const places = placesOf(size)
  const file = openSync(join(folder, `${image}.manifest`), 'w')
  ftruncateSync(file, places.end)
  writeSync(file, encodeHead({ size, image, tops, runs: { runs: 2, content: 1 } }), 0, null, 0)
  writeSync(file, tops, 0, null, places.tops)
  writeSync(file, leaves, 0, null, places.leaves)
  writeSync(file, part, 0, null, places.hashes)
  closeSync(file)
}

type ZeroTree = { readonly leaves: Uint8Array; readonly tops: Uint8Array }

function treeOfZeros(size: DiskSize): ZeroTree {
  const leaves = leavesOf(Buffer.alloc(chunkCount(size) * HASH_BYTES))
  const tops = Array.from({ length: groupCount(size) }, (_, group) =>
    nodeOver(leaves.subarray(group * PART_BYTES, (group + 1) * PART_BYTES)),
  )
  return { leaves, tops: Buffer.concat(tops) }
}

test.serial('500 images of 40 GiB are listed at once', async (t) => {
  const { held, manifests } = await storesIn(t, (folder) => {
    const size = { bytes: 40 * GIB, chunkBytes: CHUNK_BYTES }
    const zeros = treeOfZeros(size)
    for (let image = 0; image < 500; image++) writeManifest(folder, size, zeros, image)
  })
  t.is(manifests.list().length, 500)
  const list = (): Promise<number> =>
    toPromise<{ size: number }>((done) => new Runner(clock).run(held.list(), done)).then(({ size }) => size)
  for (const what of ['the first list', 'the next list'])
    await inTurns(t, what, async () => {
      const begun = performance.now()
      await list()
      const ms = performance.now() - begun
      t.log(`${what}: ${ms.toFixed(0)} ms`)
      t.true(ms < LIST_MS_MAX, `${what} takes ${ms.toFixed(0)} ms`)
    })
  await inTurns(t, 'finding garbage', () => toPromise<ChunkNames>((done) => markChunks(manifests, done)))
})

test.serial(
  'a sparse image of 16 TiB is imported, counted, verified and exported in short turns',
  async (t) => {
    const { chunks, folder, held, manifests } = await storesIn(t)
    const path = join(folder, 'disk.raw')
    const file = await open(path, 'w')
    // ext4 has no larger files.
    const bytes = 16 * TIB - 64 * 1024
    await file.truncate(bytes)
    for (let at = 0; at < bytes; at += 256 * GIB) await file.write(`block ${at}`, at)
    await file.close()
    const lists = valueOf(await openBlockLists(join(folder, 'lists')))
    const files = imageFiles(qemuImageReader(folder), { chunks, manifests }, lists)
    const { manifest } = await inTurns(t, 'the import', () =>
      toPromise<{ manifest: Manifest }>((done) => files.import(path, 'auto', () => {}, done)),
    )
    await inTurns(t, 'the count', () =>
      toPromise((done) => new Runner(clock).run(held.count(manifest.image), done)),
    )
    await inTurns(t, 'the verification', () => toPromise((done) => files.verify(manifest, () => {}, done)))
    const cancelled = await new Promise((done) => files.verify(manifest, () => {}, done).cancel())
    t.like(cancelled, { failure: { code: 'CANCELLED' } })
    await inTurns(t, 'finding garbage', () => toPromise<ChunkNames>((done) => markChunks(manifests, done)))
    for (const format of ['raw', 'qcow2'] as const)
      await inTurns(t, `the export as ${format}`, () =>
        toPromise<void>((done) =>
          files.export(manifest, { path: join(folder, format), format }, () => {}, done),
        ),
      )
  },
)
