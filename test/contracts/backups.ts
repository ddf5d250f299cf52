/** What every implementation of the port of backups does (storage/backup/backups.ts). */
import test, { type ExecutionContext } from 'ava'
import type { Done } from '../../protocols/outcome.ts'
import type {
  Backup,
  Backups,
  Listing,
  Opened,
  Opening,
  Swept,
  Stores,
  Verified,
} from '../../storage/backup/backups.ts'
import { newKey } from '../../storage/backup/sealing.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { pointOf, TASK, wordsOf } from '../storage/backup/support.ts'

export type BackupHost = Stores & { readonly backups: Backups }

/** `loseData` deletes the chunks in the place, and leaves its records. */
type Setting = {
  readonly place: string
  readonly hosts: readonly [BackupHost, BackupHost]
  readonly loseData: () => void
}

const codeOf = (run: (done: Done<unknown>) => void): Promise<string> =>
  new Promise((resolve) => run((outcome) => resolve(outcome.ok ? 'ok' : outcome.failure.code)))

const READ: Opening = { plain: false, writes: false, isNew: false }
const WRITE: Opening = { plain: false, writes: true, isNew: true }

async function save(host: BackupHost, place: string, words: string[], storedMs: number): Promise<Backup> {
  const point = await pointOf(host, words, storedMs)
  return toPromise((done) => host.backups.save(place, { point, storedMs }, TASK, done))
}

export function contract(name: string, setUp: (t: ExecutionContext) => Promise<Setting>): void {
  test(`${name}: set-ups outlast a sweep, and a host without the key reads only the sealed key`, async (t) => {
    const {
      hosts: [{ backups: a }, { backups: b }],
      place,
    } = await setUp(t)
    const owner = '0123456789abcdef'
    const { key } = await toPromise<Opened>((done) => a.open(place, WRITE, done))
    t.is(await toPromise((done) => a.keyToSeal(place, owner, done)), key)
    await toPromise((done) => a.writeSealedKey(place, owner, key as string, 'sealed', done))
    t.is(await toPromise((done) => a.keyToSeal(place, owner, done)), undefined)
    // The later version has the earlier time, as after a reset of the writer's clock.
    const versions = [9, 10].map((number) => ({
      site: 'abcd1234',
      subject: 'site',
      number,
      atMs: 20 - number,
      digest: owner,
    }))
    for (const version of versions)
      await toPromise((done) => a.writeSetup(place, version, { n: version.number }, done))
    await toPromise((done) => a.sweep(place, TASK, done))

    t.is(await toPromise((done) => b.sealedKey(place, owner, undefined, done)), 'sealed')
    t.is(await toPromise((done) => b.sealedKey(place, 'f'.repeat(16), undefined, done)), undefined)
    t.is(await codeOf((done) => b.setups(place, undefined, done)), 'BACKUP_PLACE')
    await toPromise((done) => b.open(place, { ...READ, key }, done))
    t.deepEqual(await toPromise((done) => b.setups(place, 'abcd1234', done)), versions)
    t.deepEqual(await toPromise((done) => b.setups(place, 'zzzz0000', done)), [])
    for (const version of versions)
      t.deepEqual(await toPromise((done) => b.readSetup(place, version, done)), { n: version.number })
  })

  test(`${name}: another host needs the key, and then reads a backup whole`, async (t) => {
    const {
      hosts: [a, b],
      place,
    } = await setUp(t)
    t.is(await codeOf((done) => a.backups.open(place, READ, done)), 'BACKUP_PLACE')
    const { isFresh, key } = await toPromise<Opened>((done) => a.backups.open(place, WRITE, done))
    t.true(isFresh)
    t.deepEqual(await toPromise((done) => a.backups.places(done)), [place])
    t.deepEqual(await toPromise((done) => b.backups.places(done)), [])
    const backup = await save(a, place, ['one', '', 'two'], 1)
    t.is(await codeOf((done) => b.backups.list(place, undefined, done)), 'BACKUP_PLACE')
    t.is(await codeOf((done) => b.backups.open(place, READ, done)), 'BACKUP_KEY')
    t.like(await toPromise((done) => b.backups.open(place, { ...READ, key }, done)), { key, isFresh: false })
    t.deepEqual((await toPromise<Listing>((done) => b.backups.list(place, backup.point.vm, done))).backups, [
      backup,
    ])
    await toPromise((done) => b.backups.load(place, backup, TASK, done))
    t.deepEqual(await wordsOf(b, backup.point), ['one', '', 'two'])
    const drill = { point: backup.point.id, atMs: 2, why: '' }
    await toPromise((done) => b.backups.noteDrill(place, backup.point.vm, drill, done))
    t.deepEqual(await toPromise((done) => a.backups.lastDrill(place, backup.point.vm, done)), drill)
  })

  test(`${name}: a new key opens all backups, and the key that it has replaced writes none`, async (t) => {
    const {
      hosts: [a, b],
      place,
    } = await setUp(t)
    const open = (host: BackupHost, terms: Opening) =>
      toPromise<Opened>((done) => host.backups.open(place, terms, done))
    const renew = (stolen: string[], owner: string, key = newKey()) =>
      toPromise((done) =>
        a.backups.renewKey(place, { key, stolen, site: 'abcd1234', owner, sealed: key }, done),
      )
    const { key: first } = await open(a, WRITE)
    const old = await save(a, place, ['shared', 'old'], 1)
    t.deepEqual(
      [await renew(['x'], 'anna'), await renew(['x'], 'anna'), await renew(['y'], 'anna')],
      [true, false, true],
    )
    const key = newKey()
    t.true(await renew(['x', 'y'], 'bert', key))
    t.is(await toPromise((done) => b.backups.sealedKey(place, 'bert', undefined, done)), key)
    const later = await save(a, place, ['shared', '', 'new'], 2)

    t.like(await open(b, { ...READ, key: first }), { key: first, isReplaced: true })
    t.like(await toPromise((done) => b.backups.list(place, undefined, done)), { isReplaced: true })
    await toPromise((done) => b.backups.load(place, old, TASK, done))
    t.deepEqual(await wordsOf(b, old.point), ['shared', 'old'])
    await t.throwsAsync(save(b, place, ['forged'], 3), { message: /with another key/ })

    t.deepEqual(await open(b, { ...WRITE, key }), { key, isFresh: false })
    await toPromise((done) => b.backups.sweep(place, TASK, done))
    t.like(await toPromise((done) => b.backups.verify(place, [old, later], TASK, done)), { faults: [] })
    await toPromise((done) => b.backups.load(place, later, TASK, done))
    t.deepEqual(await wordsOf(b, later.point), ['shared', '', 'new'])
  })

  test(`${name}: a sweep frees only what no record needs, and lost data is found`, async (t) => {
    const {
      hosts: [a, b],
      loseData,
      place,
    } = await setUp(t)
    await toPromise((done) => a.backups.open(place, { ...WRITE, plain: true }, done))
    t.is(await codeOf((done) => b.backups.open(place, WRITE, done)), 'BACKUP_PLACE')
    await toPromise((done) => b.backups.open(place, READ, done))
    const old = await save(a, place, ['shared', 'old'], 1)
    const kept = await save(a, place, ['shared', '', 'new'], 2)
    const faults = async (): Promise<number> =>
      (await toPromise<Verified>((done) => b.backups.verify(place, [kept], TASK, done))).faults.length
    await toPromise((done) => a.backups.forget(place, [old], done))
    t.true(
      Number((await toPromise<Swept | undefined>((done) => a.backups.sweep(place, TASK, done)))?.bytes) > 0,
    )
    t.is(await codeOf((done) => b.backups.load(place, old, TASK, done)), 'BACKUP_DAMAGED')
    t.is(await faults(), 0)
    t.is(
      await codeOf((done) => b.backups.load(place, kept, { ...TASK, signal: AbortSignal.abort() }, done)),
      'CANCELLED',
    )
    loseData()
    t.is(await faults(), 1)
  })
}
