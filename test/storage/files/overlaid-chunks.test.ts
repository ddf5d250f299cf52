import { readFileSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { inWorker } from '../../../storage/files/workers/pack-pool.ts'
import { chunkIdOf } from '../../../storage/images/chunk-content.ts'
import { applyPatch } from '../../../storage/images/patch.ts'
import { noise } from '../../noise.ts'
import { folderOf } from '../folder.ts'

const BLOCK = 4_096
const CHUNK = 8 * BLOCK
/** The base ends inside its fourth chunk, as it does under a disk that has grown. */
const BASE = Buffer.from(noise(3 * CHUNK + BLOCK, 1))
const OVERLAY = Buffer.from(noise(CHUNK, 2))
const CHUNKS = [0, 1, 2, 3].map((index) => ({ position: index * CHUNK, length: CHUNK }))
/** The first chunk gets a block and a hole, the second stays, the third is rewritten, and the fourth gets a block past the base's end. */
const PARTS = [
  { start: BLOCK, length: BLOCK, offset: 0 },
  { start: 5 * BLOCK, length: BLOCK, offset: undefined },
  { start: 2 * CHUNK, length: CHUNK, offset: 0 },
  { start: 3 * CHUNK + 2 * BLOCK, length: BLOCK, offset: BLOCK },
]

const BEFORE = Buffer.concat([BASE], 4 * CHUNK)
const AFTER = Buffer.from(BEFORE)
for (const { length, offset, start } of PARTS)
  AFTER.set(offset === undefined ? Buffer.alloc(length) : OVERLAY.subarray(offset, offset + length), start)

const chunkOf = (disk: Buffer, index: number): Buffer =>
  Buffer.from(disk.subarray(index * CHUNK, (index + 1) * CHUNK))

async function compare(t: ExecutionContext, patchShareMax: number) {
  const folder = await folderOf(t)
  const opened = async (name: string, content: Buffer): Promise<number> => {
    writeFileSync(join(folder, name), content)
    const file = await open(join(folder, name), 'r+')
    t.teardown(() => file.close())
    return file.fd
  }
  const from = {
    base: { file: await opened('base', BASE), parts: [{ start: 0, length: 4 * CHUNK, offset: 0 }] },
    overlay: { file: await opened('overlay', OVERLAY), parts: PARTS },
  }
  const compared = await inWorker('compare', { chunks: CHUNKS, from, patchShareMax })
  return { ...compared, base: from.base.file, path: join(folder, 'base') }
}

test('a worker hashes both contents of each chunk, and its patches give the old content back', async (t) => {
  const { chunks } = await compare(t, 1)
  for (const [index, { newId, oldId, patch }] of chunks.entries()) {
    const content = chunkOf(AFTER, index)
    t.is(newId, chunkIdOf(content))
    t.is(oldId, chunkIdOf(chunkOf(BEFORE, index)))
    if (patch !== undefined) applyPatch(patch, content)
    t.true(content.equals(chunkOf(BEFORE, index)))
  }
})

test('a chunk that has changed too much, or not at all, gets no patch', async (t) => {
  const { chunks } = await compare(t, 0.5)
  t.deepEqual(
    chunks.map(({ patch }) => patch !== undefined),
    [true, false, false, true],
  )
})

test('the writes and the holes turn the base into the new content', async (t) => {
  const { base, holes, path, writes } = await compare(t, 0.5)
  t.is(writes.data.length, CHUNK + 2 * BLOCK)
  await inWorker('write', { file: base, writes: [writes] })
  const merged = Buffer.concat([readFileSync(path)], 4 * CHUNK)
  for (const { length, start } of holes) merged.fill(0, start, start + length)
  t.true(merged.equals(AFTER))
})
