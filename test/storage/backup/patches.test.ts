/** Chunks that are stored as patches: what they cost, and that their bases are kept, checked and replaced. */
import { hash } from 'node:crypto'
import test, { type ExecutionContext } from 'ava'
import { failed } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { linksOf } from '../../../storage/backup/chains.ts'
import { load } from '../../../storage/backup/load.ts'
import { localImages } from '../../../storage/backup/local-images.ts'
import { readIndex } from '../../../storage/backup/pack-index.ts'
import { DEPTH_MAX } from '../../../storage/backup/patches.ts'
import { nameOf, type Repository } from '../../../storage/backup/repository.ts'
import { sweep } from '../../../storage/backup/sweep.ts'
import { blobIdOf } from '../../../storage/backup/trees.ts'
import { long } from '../../tier.ts'
import { copyOf, CRANE, made, saved, whole } from './repositories.ts'
import { chunksOf, type Host, newHost, pointWith, TASK } from './support.ts'

const BLOCK = 4_096
const CHUNK = 65_536

const noise = (seed: string, outputLength = CHUNK): Buffer =>
  hash('shake128', seed, { outputEncoding: 'buffer', outputLength })

function written(chunk: Buffer, at: number, bytes: Buffer): Buffer {
  const copy = Buffer.from(chunk)
  bytes.copy(copy, at)
  return copy
}

const A = noise('a')
const B = written(A, BLOCK, noise('b', BLOCK))
const C = written(B, 9 * BLOCK - 1, noise('c', 2))

const backUp = async (at: Repository, host: Host, disk: Buffer[], day: number): Promise<Backup> =>
  saved(at, host, await pointWith(host, disk, CHUNK, day))

async function depthOf(repository: Repository, chunk: Buffer): Promise<number> {
  const index = await readIndex(repository)
  return linksOf(index, index.blobs.find(blobIdOf(chunk))).length - 1
}

async function restores(t: ExecutionContext, repository: Repository, backup: Backup, disk: Buffer[]) {
  const host = await newHost(t)
  await load({ repository, index: await readIndex(repository) }, localImages(host), backup, TASK)
  t.deepEqual(
    (await chunksOf(host, backup.point)).map((chunk, at) => chunk?.equals(disk[at] as Buffer)),
    disk.map(() => true),
  )
}

test('a load asks for the room of the missing chunks, and stores none without it', async (t) => {
  const { host, repository } = await made(t)
  await backUp(repository, host, [A, A], 1)
  const backup = await backUp(repository, host, [B, B], 2)
  const blank = await newHost(t)
  const asked: number[] = []
  const local = localImages(blank, undefined, (image) => ({
    images: [image],
    land: (_, done) => done(undefined),
    reserve(bytes, done) {
      asked.push(Math.round(bytes / CHUNK))
      done(failed({ code: 'DISK_FULL', path: 'store' }))
    },
  }))
  const loading = load({ repository, index: await readIndex(repository) }, local, backup, TASK)
  await t.throwsAsync(loading, { message: /is full/ })
  t.deepEqual(asked, [1])
  t.deepEqual(await local.has([blobIdOf(B).toString('hex')]), [false])
})

test('a few changed blocks cost their size, and come back byte for byte after their bases were pruned', async (t) => {
  const { host, repository } = await made(t)
  const short = noise('short', 3 * BLOCK + 512)
  const first = await backUp(repository, host, [A, noise('replaced'), short], 1)
  const rest = [noise('new'), written(short, short.length - 1, Buffer.from('!'))]
  const second = await backUp(repository, host, [B, ...rest], 2)
  t.true(second.addedBytes < CHUNK + 2 * BLOCK, `${second.addedBytes}`)
  // This host reads the bases from the repository.
  const third = await backUp(repository, await newHost(t), [C, ...rest], 3)
  t.true(third.addedBytes < 3 * BLOCK, `${third.addedBytes}`)
  for (const backup of [first, second]) await repository.objects.remove(nameOf(backup))
  t.true(((await sweep(repository, CRANE, TASK)) ?? 0) > CHUNK)
  t.deepEqual([await whole(repository), await depthOf(repository, C)], [[3], 2])
  await restores(t, repository, third, [C, ...rest])
})

test('a damaged or lost base is found, and the next backup does without it', async (t) => {
  const { host, repository: before } = await made(t)
  const first = await backUp(before, host, [A], 1)
  const [name = ''] = before.objects.names('packs/')
  const second = await backUp(before, host, [B], 2)
  await before.objects.remove(nameOf(first))
  for (const isLost of [false, true]) {
    const repository = copyOf(before)
    const { objects } = repository
    const content = (await objects.get(name)) as Buffer
    await (isLost ? objects.remove(name) : objects.put(name, written(content, 5_000, Buffer.alloc(16))))
    t.deepEqual(await whole(repository), [])
    t.deepEqual(objects.names('damaged/'), isLost ? [] : [`damaged/${name.slice(-32)}`])
    await t.throwsAsync(restores(t, repository, second, [B]), {
      message: isLost ? /no pack has/ : /has changed/,
    })
    await backUp(repository, host, [C], 3)
    t.deepEqual(await whole(repository), [3])
    await backUp(repository, host, [B], 4)
    await sweep(repository, CRANE, TASK)
    t.deepEqual([await whole(repository), objects.names('damaged/')], [[2, 3, 4], []])
  }
})

long('a chain ends at its depth or at the size of its chunk, and a prune then frees it', async (t) => {
  for (const [bytes, depthMax] of [
    [0, DEPTH_MAX],
    [5 * BLOCK, 3],
  ] as const) {
    const { host, repository } = await made(t)
    const depths: number[] = []
    let last: Backup | undefined
    for (let day = 0; day <= depthMax + 1; day++) {
      const chunk = written(A, 0, bytes === 0 ? Buffer.alloc(BLOCK, day + 1) : noise(String(day), bytes))
      const backup = await backUp(repository, host, [chunk], day + 1)
      if (last !== undefined) await repository.objects.remove(nameOf(last))
      last = backup
      depths.push(await depthOf(repository, chunk))
      await restores(t, repository, backup, [chunk])
    }
    t.deepEqual(depths, [...Array(depthMax + 1).keys(), 0])
    await sweep(repository, CRANE, TASK)
    t.true(repository.objects.bytes() < CHUNK + BLOCK)
  }
})

long('two chunks that were patched against each other stay readable through a sweep', async (t) => {
  const { host, repository } = await made(t)
  const other = copyOf(repository)
  await backUp(repository, host, [A], 1)
  await backUp(repository, host, [B], 2)
  await backUp(other, host, [B], 3)
  const [wholeB = ''] = other.objects.names('packs/')
  await backUp(other, host, [A], 4)
  for (const [name, object] of other.objects.all) repository.objects.all.set(name, object)
  const [wholeA = ''] = repository.objects.names('packs/')
  for (const lost of [[], [wholeA], [wholeB], [wholeA, wholeB]]) {
    const copy = copyOf(repository)
    for (const name of lost) await copy.objects.remove(name)
    if (lost.length < 2) await sweep(copy, CRANE, TASK)
    t.deepEqual(await whole(copy), lost.length < 2 ? [1, 2, 3, 4] : [])
  }
})

long(
  'a kill at any step of a backup with patches, or of a sweep that moves bases, leaves earlier backups whole',
  async (t) => {
    const { host, repository: before } = await made(t)
    const first = await backUp(before, host, [A, noise('one')], 1)
    const second = await backUp(before, host, [B, noise('two')], 2)
    const third = await backUp(before, host, [C, noise('three')], 3)
    for (const backup of [first, second]) await before.objects.remove(nameOf(backup))
    const fourth = await pointWith(host, [written(C, 0, noise('d', 9)), noise('three')], CHUNK, 4)
    for (const work of [
      (at: Repository) => saved(at, host, fourth),
      (at: Repository) => sweep(at, CRANE, TASK),
    ])
      for (let steps = 0, isKilled = true; isKilled; steps++) {
        const repository = copyOf(before)
        repository.objects.stepsLeft = steps
        await work(repository).catch(() => {})
        isKilled = repository.objects.stepsLeft < 0
        repository.objects.stepsLeft = Infinity
        await restores(t, repository, third, [C, noise('three')])
        const restarted = { ...CRANE, run: '2' }
        await saved(repository, host, fourth, restarted)
        t.not(await sweep(repository, restarted, TASK), undefined)
        t.deepEqual(await whole(repository), [3, 4], `after ${steps} steps`)
      }
  },
)
