/** Manifests that share their unchanged parts: each stays whole, whichever of the others are deleted, lost or left unfinished. */
import { hash } from 'node:crypto'
import { open, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { failureOf } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { ingestRanges } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { ChunkNames } from '../../../storage/images/chunk-names.ts'
import type { ManifestDraft, ManifestStore } from '../../../storage/images/chunk-store.ts'
import {
  buildManifest,
  chunkAt,
  groupOf,
  type Manifest,
  verifyManifest,
} from '../../../storage/images/manifest.ts'
import { imagesWith, markChunks } from '../../../storage/images/mark.ts'
import { GROUP_CHUNKS, HASH_BYTES, PART_BYTES } from '../../../storage/images/merkle.ts'
import { fc, testProp } from '../../properties.ts'
import { folderOf } from '../folder.ts'

const CHUNK = 4 * 1024

const storeIn = async (folder: string): Promise<ManifestStore> => must(await openManifestStore(folder))
const get = (store: ManifestStore, { image }: Manifest): Promise<Manifest> =>
  toPromise((done) => store.get(image, done))
const remove = (store: ManifestStore, { image }: Manifest): Promise<void> =>
  toPromise((done) => store.remove(image, done))
const mark = (store: ManifestStore): Promise<ChunkNames> => toPromise((done) => markChunks(store, done))
const slotsIn = async (folder: string): Promise<number> =>
  Math.ceil((await stat(join(folder, 'parts'))).size / PART_BYTES)

const hashesOf = (name: string, count: number): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, at) => hash('sha256', `${name} ${at}`, 'buffer')))

async function putFirst(store: ManifestStore, chunks: number, content = chunks): Promise<Manifest> {
  const hashes = Buffer.concat([hashesOf('first', content)], chunks * HASH_BYTES)
  const manifest = buildManifest(chunks * CHUNK, CHUNK, hashes)
  await toPromise((done) => store.put(manifest, done))
  return get(store, manifest)
}

const begin = (store: ManifestStore, base: Manifest, bytes = base.bytes): Promise<ManifestDraft> =>
  toPromise((done) => store.derive(base, { bytes, chunkBytes: CHUNK }, undefined, done))
const finish = (draft: ManifestDraft): Promise<Manifest> => toPromise((done) => draft.finish(done))

async function change(store: ManifestStore, base: Manifest, index: number, name: string): Promise<Manifest> {
  const draft = await begin(store, base)
  draft.set(index, hashesOf(name, 1))
  return finish(draft)
}

async function isWhole(t: ExecutionContext, store: ManifestStore, manifest: Manifest): Promise<void> {
  t.is(verifyManifest(await get(store, manifest)), undefined)
}

const steps = fc.array(
  fc.record({
    base: fc.nat(),
    chunks: fc.constantFrom(1_000, 1_000, 1_000, 1_000, 700, 1_024),
    sets: fc.array(
      fc.record({
        index: fc.oneof(fc.nat(699), fc.constantFrom(0, 255, 256, 511, 512)),
        count: fc.constantFrom(1, 2, 256, 600),
        isZeros: fc.boolean(),
      }),
      { maxLength: 3 },
    ),
    /** `crash`: the draft is left as it is, and the folder is opened again. */
    end: fc.constantFrom('finish', 'finish', 'finish', 'drop', 'crash'),
    deletes: fc.option(fc.nat()),
  }),
  { minLength: 8, maxLength: 12 },
)

testProp(
  'derived manifests stay whole while others are deleted in any order',
  [steps],
  async (t, all) => {
    const folder = await folderOf(t)
    let store = await storeIn(folder)
    const first = await putFirst(store, 1_000, 600)
    const held = new Map([[first.image, first]])
    const pick = (n: number): Manifest => [...held.values()][n % held.size] as Manifest
    for (const [step, { base: n, chunks, sets, end, deletes }] of all.entries()) {
      const base = await get(store, pick(n))
      const hashes = Buffer.concat([groupOf(base, 0)], chunks * HASH_BYTES)
      const draft = await begin(store, base, chunks * CHUNK)
      if (deletes !== null && held.size > 1) {
        await remove(store, pick(deletes))
        held.delete(pick(deletes).image)
      }
      for (const { index, count, isZeros } of sets) {
        const some = hashesOf(`${step} ${index}`, Math.min(count, chunks - index))
        if (isZeros) some.fill(0)
        draft.set(index, some)
        hashes.set(some, index * HASH_BYTES)
      }
      if (end === 'drop') draft.drop()
      else if (end === 'crash') store = await storeIn(folder)
      else {
        const made = await finish(draft)
        const expected = buildManifest(chunks * CHUNK, CHUNK, hashes)
        t.is(made.image, expected.image)
        t.is(made.hashes.runs.runs, expected.hashes.runs.runs)
        t.is(made.hashes.runs.content, expected.hashes.runs.content)
        held.set(made.image, made)
      }
    }
    const reopened = await storeIn(folder)
    for (const manifest of held.values()) await isWhole(t, reopened, manifest)
    for (const manifest of held.values()) await remove(store, manifest)
    t.deepEqual(await readdir(folder), [], 'every slot is freed')
  },
  { numRuns: 6 },
)

test('a change takes three slots in a disk of any size, and those of deleted manifests are used again', async (t) => {
  const folder = await folderOf(t)
  const store = await storeIn(folder)
  let last = await change(store, await putFirst(store, 2 * GROUP_CHUNKS + 300, 2_000), 5, 'a')
  const slots = await slotsIn(folder)
  const kept = await change(store, last, 300, 'b')
  t.true((await slotsIn(folder)) <= slots + 3)
  for (let round = 0; round < 6; round++) {
    const next = await change(store, last, 2 * GROUP_CHUNKS + 299, `round ${round}`)
    await remove(store, last)
    last = next
  }
  t.true((await slotsIn(folder)) <= slots + 9)
  const reopened = await storeIn(folder)
  for (const manifest of [kept, last]) await isWhole(t, reopened, manifest)
})

test('marking reads a shared part once, and finds an image that replaces another meanwhile', async (t) => {
  const store = await storeIn(await folderOf(t))
  const first = await putFirst(store, 1_024)
  const second = await change(store, first, 5, 'second')
  const third = await change(store, second, 300, 'third')
  const walk = store.walk.bind(store)
  let parts = 0
  store.walk = (image, take, done, seen) => walk(image, (part) => take((parts++, part)), done, seen)
  t.is((await mark(store)).size, 1_026)
  t.is(parts, 6)
  const lost = new ChunkNames()
  lost.add(chunkAt(second, 5) as string)
  const found = await toPromise<{ image: string }[]>((done) => imagesWith(lost, store, done))
  t.deepEqual(found.map(({ image }) => image).sort(), [second.image, third.image].sort())

  for (const manifest of [first, second]) await remove(store, manifest)
  store.walk = (...args) => {
    store.walk = walk
    void change(store, third, 600, 'fourth')
      .then(() => remove(store, third))
      .then(() => walk(...args))
  }
  t.is((await mark(store)).size, 1_024)
})

test('damage to a shared part is reported for every manifest that has it', async (t) => {
  const folder = await folderOf(t)
  const before = await storeIn(folder)
  const first = await putFirst(before, 1_024)
  const second = await change(before, first, 300, 'second')
  const third = await change(before, second, 600, 'third')
  const sound = buildManifest(third.bytes, CHUNK, groupOf(third, 0))
  await remove(before, first)
  const file = await open(join(folder, 'parts'), 'r+')
  await file.write('damage', 0)
  await file.close()
  const store = await storeIn(folder)
  t.is(failureOf(await t.throwsAsync(mark(store))).code, 'DATA_CORRUPT')
  t.deepEqual(store.damaged(), [second.image, third.image].sort())
  await toPromise((done) => store.put(sound, done))
  await remove(store, second)
  await isWhole(t, store, third)
  t.deepEqual(await readdir(folder), [`${third.image}.manifest`])
})

test('a capture fails if its base was deleted and the unchanged chunks are gone', async (t) => {
  const folder = await folderOf(t)
  const manifests = await storeIn(join(folder, 'm'))
  const chunks = must(await openChunkStore(join(folder, 'c')))
  t.teardown(() => chunks.close())
  const base = await putFirst(manifests, 4)
  const changed = async (each: (extent: { start: number; length: number }) => void): Promise<void> =>
    each({ start: 0, length: 1 })
  const read = (): Promise<void> => remove(manifests, base)
  const outcome = await ingestRanges({ base, bytes: base.bytes, changed }, read, { chunks, manifests })
  t.like(outcome, { ok: false, failure: { code: 'CHUNK_MISSING', chunks: 3 } })
})

test('reads the files of version 3 that it once wrote', async (t) => {
  const golden = new URL('../../fixtures/manifests/v3.hex', import.meta.url)
  const hashes = Buffer.concat(
    [hashesOf('second', 1), hashesOf('first', 3).subarray(HASH_BYTES)],
    5 * HASH_BYTES,
  )
  const expected = buildManifest(5 * CHUNK, CHUNK, hashes)
  const folder = await folderOf(t)
  const path = join(folder, `${expected.image}.manifest`)
  const parts = join(folder, 'parts')
  if (process.env['GODWIT_WRITE_FRAMES'] === '1') {
    const store = await storeIn(folder)
    await change(store, await putFirst(store, 5, 3), 0, 'second')
    const slots = (await readFile(parts, 'hex')).match(/.{1,16384}/g) ?? []
    const lines = [await readFile(path, 'hex'), ...slots.map((slot) => slot.replace(/(00)+$/, ''))]
    await writeFile(golden, `${lines.join('\n')}\n`)
  }
  // The manifest, then each slot without the zeros at its end.
  const [file = '', ...slots] = (await readFile(golden, 'utf8')).trim().split('\n')
  await writeFile(path, file, 'hex')
  await writeFile(parts, slots.map((slot) => slot.padEnd(2 * PART_BYTES, '0')).join(''), 'hex')
  t.deepEqual(groupOf(await get(await storeIn(folder), expected), 0), hashes)
})
