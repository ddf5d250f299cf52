/** Real stores with small images, and a repository in memory whose every step can fail. */
import { hash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { newUlid } from '../../../protocols/ids.ts'
import { CHUNK_BYTES_MIN } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Stores, Task } from '../../../storage/backup/backups.ts'
import { type Objects, unusable } from '../../../storage/backup/objects.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { chunkIdOf, contentOf, pack } from '../../../storage/images/chunk-content.ts'
import { buildManifest, chunkAt, chunkCount, type Manifest } from '../../../storage/images/manifest.ts'

export const TASK: Task = { signal: new AbortController().signal, progress: () => {} }
const VM = 'abcd1234-01ARZ3NDEKTSV4RRFFQ69G5FAV'

export type Host = Stores & { readonly folder: string }

export async function newHost(t: ExecutionContext): Promise<Host> {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-backup-'))
  const chunks = must(await openChunkStore(join(folder, 'chunks')))
  t.teardown(async () => {
    await chunks.close()
    rmSync(folder, { recursive: true, force: true })
  })
  return { folder, chunks, manifests: must(await openManifestStore(join(folder, 'manifests'))) }
}

/** A chunk that begins with its word, and has 2 KiB that do not compress. */
const chunkOf = (word: string): Buffer =>
  Buffer.concat(
    [Buffer.from(`${word}\n`), hash('shake128', word, { outputEncoding: 'buffer', outputLength: 2_048 })],
    CHUNK_BYTES_MIN,
  )

/** A point of one disk with a chunk for each word; an empty word stands for zeros. */
export function pointOf(stores: Stores, words: readonly string[], atMs = 1): Promise<Point> {
  const contents = words.map((word) => (word === '' ? undefined : chunkOf(word)))
  return pointWith(stores, contents, CHUNK_BYTES_MIN, atMs)
}

/** A point of one disk with these chunks, of which the last may be short; undefined stands for zeros. */
export async function pointWith(
  { chunks, manifests }: Stores,
  contents: readonly (Buffer | undefined)[],
  chunkBytes: number,
  atMs: number,
): Promise<Point> {
  const packed = contents.map(
    (content) => content && { id: chunkIdOf(content), frame: pack(content), chunkBytes: content.length },
  )
  const hashes = Buffer.from(packed.map((each) => each?.id ?? '0'.repeat(64)).join(''), 'hex')
  const bytes = contents.reduce((sum, content) => sum + (content?.length ?? chunkBytes), 0)
  const manifest = buildManifest(bytes, chunkBytes, hashes)
  await toPromise<void>((done) =>
    chunks.put(
      packed.filter((each) => each !== undefined),
      done,
    ),
  )
  await toPromise<void>((done) => manifests.put(manifest, done))
  const disks = [{ image: manifest.image, bytes: manifest.bytes }]
  const state = {
    epoch: [0, 1, 0, 1],
    number: atMs,
    cause: 'backup',
    lineage: [] as string[],
    guest: 'off',
    spec: '{}',
  } as const
  return { id: newUlid(atMs, Math.random), vm: VM, name: 'web', atMs, disks, ...state }
}

/** The chunks of a point's disk, read from the store. */
export async function chunksOf(
  { chunks, manifests }: Stores,
  { disks }: Point,
): Promise<(Buffer | undefined)[]> {
  const manifest = await toPromise<Manifest>((done) => manifests.get(disks[0]?.image ?? '', done))
  const contents: (Buffer | undefined)[] = []
  for (let at = 0; at < chunkCount(manifest); at++) {
    const id = chunkAt(manifest, at)
    contents.push(
      id === undefined
        ? undefined
        : Buffer.from(contentOf({ id, frame: await toPromise<Uint8Array>((done) => chunks.read(id, done)) })),
    )
  }
  return contents
}

export const wordsOf = async (stores: Stores, point: Point): Promise<string[]> =>
  (await chunksOf(stores, point)).map((content) => content?.toString('latin1', 0, 64).split('\n')[0] ?? '')

export const numbered = (word: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${word}${at}`)

export class MemoryObjects implements Objects {
  readonly place = 'memory'
  readonly all: Map<string, { content: Buffer; changedMs: number }>
  nowMs = 0
  /** Writes and deletions until all of them fail, as after a kill. */
  stepsLeft = Infinity
  /** Awaited before each write. */
  beforePut = (_name: string): Promise<void> => Promise.resolve()

  constructor(from?: MemoryObjects) {
    this.all = new Map(from?.all)
  }

  names(folder: string): string[] {
    return [...this.all.keys()].filter((name) => name.startsWith(folder))
  }

  bytes(): number {
    return [...this.all.values()].reduce((sum, { content }) => sum + content.length, 0)
  }

  async put(name: string, content: Uint8Array): Promise<void> {
    await this.beforePut(name)
    await this.#step()
    this.all.set(name, { content: Buffer.from(content), changedMs: this.nowMs })
  }

  create(name: string, content: Uint8Array): Promise<void> {
    return this.put(name, content)
  }

  get: Objects['get'] = (name, range) =>
    Promise.resolve(this.all.get(name)?.content.subarray(range?.start, range && range.start + range.length))

  list: Objects['list'] = (folder) =>
    Promise.resolve(
      [...this.all].flatMap(([name, { changedMs, content }]) =>
        name.startsWith(folder) ? [{ name, changedMs, bytes: content.length }] : [],
      ),
    )

  async remove(name: string): Promise<void> {
    await this.#step()
    this.all.delete(name)
  }

  #step(): Promise<void> {
    return this.stepsLeft-- > 0 ? Promise.resolve() : Promise.reject(unusable(this.place, 'it is gone'))
  }
}
