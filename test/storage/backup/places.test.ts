/** Real folders, and what a peer remembers of them. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { Done } from '../../../protocols/outcome.ts'
import {
  type Backup,
  type Listing,
  type Marker,
  type Opened,
  type Opening,
  SILENT_PHASE,
} from '../../../storage/backup/backups.ts'
import { folderObjects, whyUnmounted } from '../../../storage/backup/folder.ts'
import { accessIn } from '../../../storage/backup/known-places.ts'
import { lockToWrite } from '../../../storage/backup/locks.ts'
import { MARKER } from '../../../storage/backup/objects.ts'
import { openBackups } from '../../../storage/backup/peer-backups.ts'
import { nameOf } from '../../../storage/backup/repository.ts'
import { keyIn, newKey } from '../../../storage/backup/sealing.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { newHost, pointOf, TASK, wordsOf } from './support.ts'

type Peer = ReturnType<typeof openBackups>

test('the mount point of a disk that was pulled out stays empty, and another peer reads the disk with its key', async (t) => {
  const host = await newHost(t)
  const other = await newHost(t)
  const usb = join(host.folder, 'usb')
  const pulled = join(other.folder, 'usb')
  const [crane, heron] = [host, other].map((each) => openBackups(each.folder, 'peer', each))
  const open = (at: typeof crane, place: string, terms: Partial<Opening>): Promise<Opened> =>
    toPromise((done) => at?.open(place, { plain: false, writes: true, isNew: false, ...terms }, done))
  const point = await pointOf(host, ['a', '', 'b'])
  const save = (): Promise<Backup> =>
    toPromise((done) => crane?.save(usb, { point, storedMs: 1 }, TASK, done))

  await t.throwsAsync(save(), { message: /never used it/ })
  const { isFresh, key } = await open(crane, usb, {})
  t.deepEqual([isFresh, await open(crane, usb, {})], [true, { key, isFresh: false }])
  t.is(statSync(join(host.folder, 'backup-places')).mode & 0o077, 0)
  const backup = await save()
  renameSync(usb, pulled)
  mkdirSync(usb)
  await t.throwsAsync(save(), { message: /is its disk mounted/ })
  const listed = (): Promise<string[]> => toPromise((done) => crane?.places(done))
  await toPromise<void>((done) => crane?.disconnect(usb, done))
  await t.throwsAsync(open(crane, usb, {}), { message: /are gone/ })
  t.deepEqual(await listed(), [])
  await t.throwsAsync(folderObjects(usb).put('packs/00/00', Buffer.alloc(1)), { message: /pulled out/ })
  t.deepEqual(readdirSync(usb), [])
  t.deepEqual(await open(crane, usb, { isNew: true }), { key, isFresh: false })
  t.deepEqual(await listed(), [usb])

  await t.throwsAsync(open(heron, pulled, { writes: false }), { message: /lacks their key/ })
  await t.throwsAsync(open(heron, pulled, { plain: true }), { message: /leave --plain out/ })
  await open(heron, pulled, { writes: false, key })
  await toPromise<void>((done) => heron?.load(pulled, backup, TASK, done))
  t.deepEqual(await wordsOf(other, point), ['a', '', 'b'])

  const plain = join(host.folder, 'plain')
  t.deepEqual(await open(crane, plain, { plain: true }), { isFresh: false })
  t.like(await toPromise((done) => crane?.access(plain, done)), { plain: true, allowsSecrets: false })
  t.regex((await toPromise<Marker>((done) => heron?.marker(plain, undefined, done))).id ?? '', /^\w{32}$/)
  await open(heron, plain, { writes: false })
  await t.throwsAsync(open(heron, plain, {}), { message: /not encrypted/ })

  const fstab = join(host.folder, 'fstab')
  writeFileSync(fstab, `# ${host.folder}\nUUID=1 / ext4 defaults\nUUID=2 ${usb} ext4 nofail\n`)
  t.regex((await whyUnmounted(join(usb, 'godwit'), fstab)) ?? '', /is not mounted/)
  t.is(await whyUnmounted(plain, fstab), undefined)
  await t.throwsAsync(open(crane, fstab, {}), { message: /it is a file/ })
})

test('the key of a stolen host opens nothing that is written later, and the new key alone opens all', async (t) => {
  const hosts = [await newHost(t), await newHost(t), await newHost(t)] as const
  const [crane, thief, blank] = hosts.map((each) => openBackups(each.folder, 'peer', each)) as [
    Peer,
    Peer,
    Peer,
  ]
  t.teardown(() => Promise.all([crane, thief, blank].map((each) => each.close())))
  const nas = join(hosts[0].folder, 'nas')
  const open = (at: Peer, key?: string) =>
    toPromise<Opened>((done) =>
      at.open(nas, { key, plain: false, writes: key === undefined, isNew: false }, done),
    )
  const list = (at: Peer) => toPromise<Listing>((done) => at.list(nas, undefined, done))
  const save = async (word: string, storedMs: number): Promise<Backup> => {
    const point = await pointOf(hosts[0], [word], storedMs)
    return toPromise((done) => crane.save(nas, { point, storedMs }, TASK, done))
  }
  await open(thief, (await open(crane)).key)
  const old = await save('old', 1)
  const renewal = { key: newKey(), stolen: ['thief'], site: 'abcd1234', owner: 'anna', sealed: 'sealed' }
  const renew = () => toPromise((done) => crane.renewKey(nas, renewal, done))
  const lock = await lockToWrite(folderObjects(nas), { peer: 'heron', run: '1' }, TASK.signal, () => {})
  await t.throwsAsync(renew(), { message: /another job still uses it/ })
  await lock.release()
  t.true(await renew())
  const later = await save('new', 2)

  t.deepEqual(await list(thief), { backups: [old], unreadable: [nameOf(later)], isReplaced: true })
  await t.throwsAsync(
    toPromise((done) => thief.load(nas, later, TASK, done)),
    { message: /damaged/ },
  )
  for (const work of [
    (done: Done<unknown>) => thief.verify(nas, [old], TASK, done),
    (done: Done<unknown>) => thief.forget(nas, [later], done),
    (done: Done<unknown>) => thief.sweep(nas, TASK, done),
  ])
    await t.throwsAsync(toPromise(work), { message: /with another key/ })
  await open(blank, renewal.key)
  t.deepEqual((await list(blank)).backups, [old, later])
  await toPromise<void>((done) => blank.load(nas, old, TASK, done))
  t.deepEqual(await wordsOf(hosts[2], old.point), ['old'])
})

test('a plain repository of an earlier release keeps taking VMs with secrets', (t) => {
  t.true(accessIn({ place: '/nas', keys: [], plain: true, isUsed: true }).allowsSecrets)
})

test('a place that hangs says so, holds no other, and its job can be cancelled', async (t) => {
  const host = await newHost(t)
  const backups = openBackups(host.folder, 'peer', host, { silentMs: 300 })
  t.teardown(() => backups.close())
  const nas = join(host.folder, 'nas')
  const usb = join(host.folder, 'usb')
  const order = { point: await pointOf(host, ['a']), storedMs: 1 }
  for (const place of [nas, usb])
    await toPromise((done) => backups.open(place, { plain: true, writes: true, isNew: false }, done))
  // Opening a named pipe blocks until somebody writes to it, so this place hangs like a dead NFS mount.
  renameSync(join(nas, MARKER), join(host.folder, 'marker'))
  execFileSync('mkfifo', [join(nas, MARKER)])

  const stop = new AbortController()
  const silent = Promise.withResolvers<void>()
  const progress = ({ phase }: { phase?: string }): void => void (phase === SILENT_PHASE && silent.resolve())
  const hanging = toPromise((done) => backups.save(nas, order, { signal: stop.signal, progress }, done))
  await silent.promise
  t.true(backups.isSilent(nas))
  await t.throwsAsync(
    toPromise((done) => backups.list(nas, undefined, done)),
    { message: /answer/ },
  )
  await toPromise((done) => backups.save(usb, order, TASK, done))
  stop.abort()
  await t.throwsAsync(hanging, { message: /cancelled/ })
})

test('a key is read however it was copied, and not with a wrong digit', (t) => {
  const key = newKey()
  for (const text of [
    `\uFEFF${key}\r\n`,
    key.toUpperCase(),
    key.replaceAll('-', ' \n'),
    `The key:\n\n  ${key}\n\nKeep it`,
  ])
    t.is(keyIn(text), key)
  t.is(keyIn(key.replace(/key-./, (old) => (old === 'key-0' ? 'key-1' : 'key-0'))), undefined)
  t.is(keyIn(key.slice(0, -1)), undefined)
})
