/** The format of backups: what is written, what comes back, and what a kill, a rival or damage does to it. */
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { IndexFiles } from '../../../storage/backup/index-files.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { load } from '../../../storage/backup/load.ts'
import { STALE_MS } from '../../../storage/backup/locks.ts'
import { MARKER } from '../../../storage/backup/objects.ts'
import { localImages } from '../../../storage/backup/local-images.ts'
import { IndexCache, readIndex } from '../../../storage/backup/pack-index.ts'
import { nameOf, openRepository, readBackups, type Repository } from '../../../storage/backup/repository.ts'
import { newKey } from '../../../storage/backup/sealing.ts'
import { sweep } from '../../../storage/backup/sweep.ts'
import { longUnless } from '../../tier.ts'
import { copyOf, CRANE, HERON, KEY, made, saved, whole } from './repositories.ts'
import { type Host, newHost, numbered, pointOf, TASK, wordsOf } from './support.ts'

/** Two backups, of which the first is deleted: half of its pack is still needed. */
async function halfUnused(t: ExecutionContext): ReturnType<typeof made> {
  const { host, repository } = await made(t)
  const first = await saved(
    repository,
    host,
    await pointOf(host, [...numbered('a', 4), ...numbered('b', 4)], 1),
  )
  await saved(repository, host, await pointOf(host, [...numbered('a', 4), ...numbered('c', 4)], 2))
  await repository.objects.remove(nameOf(first))
  return { host, repository }
}

for (const isPlain of [false, true])
  longUnless(isPlain)(
    `${isPlain ? 'a plain' : 'an encrypted'} backup comes back on another host, and the next adds only what has changed`,
    async (t) => {
      const { host, repository } = await made(t, isPlain)
      // Over two groups, with a short last part.
      const words = [...numbered('a', 40), ...Array<string>(isPlain ? 300 : 65_600).fill(''), 'a0', 'last']
      const first = await saved(repository, host, await pointOf(host, words, 1))
      const changed = words.with(7, 'secret')
      const read: string[] = []
      const chunks = {
        read: (id: string, done: never) => (read.push(id), host.chunks.read(id, done)),
        sizes: host.chunks.sizes.bind(host.chunks),
      }
      const second = await saved(repository, { ...host, chunks } as Host, await pointOf(host, changed, 2))
      t.is(read.length, 1)
      t.true(second.addedBytes < first.addedBytes / 15, `${second.addedBytes} of ${first.addedBytes}`)
      const other = await newHost(t)
      const [, listed] = (await readBackups(repository)).backups as [Backup, Backup]
      t.deepEqual(listed, second)
      await load({ repository, index: await readIndex(repository) }, localImages(other), listed, TASK)
      t.is((await wordsOf(other, listed.point)).join(), changed.join())
      t.is(
        [...repository.objects.all.values()].some(({ content }) => content.includes('secret')),
        isPlain,
      )
    },
  )

test('a kill at any step of a backup or a sweep leaves every earlier backup whole, and the next one succeeds', async (t) => {
  const { host, repository: before } = await halfUnused(t)
  const third = await pointOf(host, [...numbered('b', 4), ...numbered('d', 4)], 3)
  const works = [(at: Repository) => saved(at, host, third), (at: Repository) => sweep(at, CRANE, TASK)]
  for (const work of works)
    for (let steps = 0, isKilled = true; isKilled; steps++) {
      const repository = copyOf(before)
      repository.objects.stepsLeft = steps
      await work(repository).catch(() => {})
      isKilled = repository.objects.stepsLeft < 0
      repository.objects.stepsLeft = Infinity
      const listed = (await readBackups(repository)).backups.map(({ point }) => point.number)
      t.deepEqual([listed[0], await whole(repository)], [2, listed], `after ${steps} steps`)
      const restarted = { ...CRANE, run: '2' }
      await saved(repository, host, third, restarted)
      t.not(await sweep(repository, restarted, TASK), undefined)
      t.deepEqual([await whole(repository), repository.objects.names('locks/')], [[2, 3], []])
    }
})

test('a sweep frees what no backup needs', async (t) => {
  const { repository } = await halfUnused(t)
  const before = repository.objects.bytes()
  t.true(((await sweep(repository, CRANE, TASK)) ?? 0) > 4 * 2_048)
  t.true(repository.objects.bytes() < before - 4 * 2_048)
  t.deepEqual([await whole(repository), repository.objects.names('index/').length], [[2], 1])
})

test('a sweep gives way to a backup of another host, and a backup waits for a sweep', async (t) => {
  const { host, repository } = await halfUnused(t)
  const { objects } = repository
  const third = await pointOf(host, numbered('b', 4), 3)
  const beside = copyOf(repository)
  beside.objects.beforePut = async (name) => {
    if (name.startsWith('points/')) t.is(await sweep(beside, HERON, TASK), undefined)
  }
  await saved(beside, host, third)
  t.deepEqual(await whole(beside), [2, 3])

  let waiting: Promise<Backup> | undefined
  objects.beforePut = (name) =>
    new Promise((resolve) => {
      if (!name.startsWith('packs/') || waiting !== undefined) return resolve()
      waiting = saved(repository, host, third, CRANE, {
        ...TASK,
        progress: ({ phase }) => void (phase?.startsWith('waiting') && resolve()),
      })
    })
  t.not(await sweep(repository, HERON, TASK), undefined)
  await waiting
  t.deepEqual(await whole(repository), [2, 3])
})

test('a backup that stands still until another host has swept fails, and leaves no record', async (t) => {
  const { host, repository } = await halfUnused(t)
  repository.objects.beforePut = async (name) => {
    if (!name.startsWith('points/')) return
    repository.objects.nowMs += STALE_MS + 1
    t.not(await sweep(repository, HERON, TASK), undefined)
  }
  await t.throwsAsync(saved(repository, host, await pointOf(host, numbered('b', 4), 3)), {
    message: /lock of this peer is gone/,
  })
  t.is((await readBackups(repository)).backups.length, 1)
})

test('damage is found, deletes nothing else, and is repaired by the next backup', async (t) => {
  const { host, repository: before } = await made(t)
  const words = numbered('a', 8)
  await saved(before, host, await pointOf(host, words, 1))
  const second = await pointOf(host, words, 2)
  const flipped = (at: number) => (content: Buffer) =>
    Buffer.from(content.with(at, (content.at(at) ?? 0) ^ 1))
  const cases: [folder: string, change: (content: Buffer) => Buffer | undefined, isLost: boolean][] = [
    ['packs/', flipped(5_000), true],
    ['packs/', flipped(-1), true],
    ['packs/', (content) => content.subarray(0, 5_000), true],
    ['packs/', () => undefined, true],
    ['packs/', flipped(20), false],
    ['index/', flipped(20), false],
    ['index/', () => undefined, false],
  ]
  for (const [folder, change, isLost] of cases) {
    const repository = copyOf(before)
    const [name = ''] = repository.objects.names(folder)
    const content = change((await repository.objects.get(name)) as Buffer)
    await (content ? repository.objects.put(name, content) : repository.objects.remove(name))
    t.deepEqual(await whole(repository), isLost ? [] : [1], `${folder} ${String(change)}`)
    await saved(repository, host, second)
    await sweep(repository, CRANE, TASK)
    t.deepEqual([await whole(repository), repository.objects.names('damaged/')], [[1, 2], []])
  }
  const [record = ''] = before.objects.names('points/')
  await before.objects.put(record, Buffer.from('?'))
  t.deepEqual(await readBackups(before), { backups: [], unreadable: [record] })
  await t.throwsAsync(sweep(before, CRANE, TASK), { message: /no space is freed/ })
})

test('another key, a marker that was made plain, and a later version are refused', async (t) => {
  const { objects } = (await made(t)).repository
  await t.throwsAsync(openRepository(objects, newKey()), { message: /with another key/ })
  await t.throwsAsync(openRepository(objects, undefined), { message: /lacks their key/ })
  await objects.put(MARKER, Buffer.from('{"format":"godwit-backup","version":1,"encryption":"none"}'))
  await t.throwsAsync(openRepository(objects, KEY), { message: /not encrypted/ })
  await objects.put(MARKER, Buffer.from('{"format":"godwit-backup","version":3}'))
  await t.throwsAsync(openRepository(objects, KEY), { message: /version 3 of the format/ })
})

test('a sweep deletes nothing when a record is not returned, or is missing from one list', async (t) => {
  const { host, repository } = await made(t)
  const record = nameOf(await saved(repository, host, await pointOf(host, ['a', 'b'])))
  const { objects } = repository
  const get = objects.get.bind(objects)
  const list = objects.list.bind(objects)
  objects.get = (name, range) => (name === record ? Promise.resolve(undefined) : get(name, range))
  await t.throwsAsync(sweep(repository, CRANE, TASK), { message: /did not return it/ })
  objects.get = get
  let lists = 0
  objects.list = (folder) => (folder === 'points/' && lists++ === 0 ? Promise.resolve([]) : list(folder))
  await t.throwsAsync(sweep(repository, CRANE, TASK), { message: /did not return it/ })
  t.deepEqual(await whole(repository), [1])
})

test('an index object is downloaded once, also by the next process', async (t) => {
  const { host, repository } = await made(t)
  const get = repository.objects.get.bind(repository.objects)
  const read: string[] = []
  repository.objects.get = (name, range) => {
    if (name.startsWith('index/')) read.push(name)
    return get(name, range)
  }
  for (const word of ['a', 'b', 'c']) {
    const indexCache = new IndexCache(new IndexFiles(join(host.folder, 'cache', 'place')))
    await saved({ ...repository, indexCache }, host, await pointOf(host, ['a', word]))
  }
  t.is(read.length, 2)
  t.is(new Set(read).size, 2)
})

for (const [written, doubted] of [
  [2027, [2041]],
  [1970, []],
  [2041, []],
] as const)
  test(`a repository whose clock shows ${written} puts ${doubted.length} of three dates in doubt`, async (t) => {
    const { host, repository } = await made(t, true)
    repository.objects.nowMs = Date.UTC(written, 1)
    const years = new Map<string, number>()
    for (const year of [1970, 2027, 2041]) {
      const { point } = await saved(repository, host, await pointOf(host, ['a'], Date.UTC(year, 1)))
      years.set(point.id, year)
    }
    const { postdated = [] } = await readBackups(repository)
    t.deepEqual(
      postdated.map((id) => years.get(id)),
      [...doubted],
    )
  })
