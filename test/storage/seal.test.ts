/**
 * Whatever the disk does to a record that decides something, it is never taken for another one, and versions take
 * turns.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import test from 'ava'
import { random } from '../../simulator/random.ts'
import { key } from '../../storage/keyspace.ts'
import { openStore } from '../../storage/level/store.ts'
import { describeDamage, resealOp, Seal } from '../../storage/seal.ts'
import type { Op } from '../../storage/store.ts'
import { folderOf } from './folder.ts'
import {
  bootsOp,
  counted,
  EVERY_RECORD,
  grantOp,
  identityOp,
  knownPeerOp,
  noPromiseOp,
  promiseOp,
  vmOf,
} from './records.ts'

type Disk = ReadonlyMap<string, Uint8Array>
const EMPTY: Disk = new Map()

function applied(disk: Disk, ops: readonly Op[]): Disk {
  const after = new Map(disk)
  for (const op of ops)
    if (op.kind === 'put') after.set(op.key, op.value)
    else if (op.kind === 'del') after.delete(op.key)
  return after
}
const opened = (disk: Disk): Seal => new Seal([...disk])
/** A run of this version: the records on disk after each of its batches. */
function life(disk: Disk, batches: readonly (readonly Op[])[]): Disk[] {
  const seal = opened(disk)
  return batches.map((batch) => {
    const { ops, written } = seal.cover(batch)
    written()
    return (disk = applied(disk, ops))
  })
}
/** The same of a version that knows of no seal. */
const olderLife = (disk: Disk, batches: readonly (readonly Op[])[]): Disk[] =>
  batches.map((batch) => (disk = applied(disk, batch)))
/** As every version reads and raises them. */
const nextBoots = (disk: Disk): Op =>
  bootsOp(Number(Buffer.from(disk.get('meta/boots') ?? []).toString()) + 1)
const last = (disks: readonly Disk[]): Disk => disks.at(-1) ?? EMPTY
const said = (disk: Disk): string => describeDamage(opened(disk).damage)
const WHOLE = last(life(EMPTY, [EVERY_RECORD]))
/** The seal itself, too. */
const SEALED = [...WHOLE.keys()]

test('detects any changed byte in any record', (t) => {
  t.is(SEALED.length, EVERY_RECORD.length + 1)
  const dice = random(1, 'damage')
  const believed: string[] = []
  for (const at of SEALED) {
    const value = WHOLE.get(at) ?? new Uint8Array()
    for (const [place, byte] of value.entries()) {
      for (const now of [byte ^ (1 << dice.below(8)), (byte + 1 + dice.below(255)) % 256]) {
        const seal = opened(new Map([...WHOLE, [at, Uint8Array.from(value).fill(now, place, place + 1)]]))
        if (!isFoundOut(seal, at)) believed.push(`${at}: byte ${place} is ${now} instead of ${byte}`)
      }
    }
  }
  t.deepEqual(believed, [])
})

/** Of boots and the identity the seal has a copy, which counts then. */
function isFoundOut(seal: Seal, at: string): boolean {
  const kept = seal.pairs.find(([each]) => each === at)?.[1]
  if (at === 'meta/boots') return Number(Buffer.from(kept ?? []).toString()) === 7
  const isTold = seal.damage.some(({ kind, keys }) => kind === 'changed' && keys === at)
  if (at === 'meta/identity')
    return isTold && Buffer.compare(kept ?? Buffer.alloc(0), WHOLE.get(at) ?? Buffer.alloc(0)) === 0
  return isTold && (kept === undefined || at === 'meta/seal')
}

test('detects lost bytes, and a record in the place of another', (t) => {
  const dice = random(2, 'damage')
  for (const at of SEALED.filter((each) => each !== 'meta/boots')) {
    const value = WHOLE.get(at) ?? new Uint8Array()
    for (let n = 0; n < 50 && value.length > 0; n++) {
      const from = dice.below(value.length)
      const changed = Uint8Array.from(value).fill(0, from, from + 1 + dice.below(64))
      const cut = value.slice(0, from)
      for (const found of [changed, cut])
        t.not(said(new Map([...WHOLE, [at, found]])), '', `${at} from ${from}`)
    }
  }
  const one = key('grant', vmOf(1))
  const other = key('grant', vmOf(2))
  const moved = new Map([...WHOLE, [one, WHOLE.get(other) ?? new Uint8Array()]])
  t.is(said(moved), `the disk has changed its record ${one}`)
})

test('detects and names missing, restored and outdated records', (t) => {
  for (const at of SEALED.filter((each) => each !== 'meta/boots' && each !== 'meta/seal')) {
    const less = new Map(WHOLE)
    less.delete(at)
    t.regex(said(less), / is missing$/, at)
  }
  const newer = last(life(WHOLE, [[promiseOp(2, 9)], [noPromiseOp(3)], [counted(13)]]))
  const old = (at: string): Disk => new Map([...newer, [at, WHOLE.get(at) ?? new Uint8Array()]])
  t.is(said(old(key('promise', vmOf(2)))), 'its promises are not as they were written last')
  t.is(said(old(key('promise', vmOf(3)))), 'its promises are not as they were written last')
  t.is(said(old('meta/binding')), 'its record meta/binding is not as it was written last')
  t.is(said(newer), '')
})

test('a damaged store stays damaged until it is sealed again', (t) => {
  const at = key('grant', vmOf(1))
  const bad = Uint8Array.from(WHOLE.get(at) ?? []).fill(0, 20, 30)
  const damaged = new Map([...WHOLE, [at, bad]])
  damaged.delete(key('promise', vmOf(3)))
  const why = `the disk has changed its record ${at}; a promise is missing`
  t.is(said(damaged), why)
  const later = last(life(damaged, [[bootsOp(8)], [bootsOp(9)]]))
  t.is(said(later), why)
  const [taken] = life(later, [[counted(1), resealOp]])
  t.is(said(taken ?? EMPTY), '')
  t.is(taken?.has(at), false)
  t.deepEqual(taken?.get(`quarantine/records/${at}`), bad)
})

/** Lives as the released version and this one write them; after each batch the process may be gone. */
const livesFrom = (boots: Op): readonly (readonly (readonly Op[])[])[] => [
  [[boots], [counted(13)], [grantOp(1, 2)], [promiseOp(1, 2)], [noPromiseOp(3)], [counted(14)]],
  [[boots], [counted(13)], [noPromiseOp(2), noPromiseOp(3)]],
  // `join` of a peer that was removed.
  [[knownPeerOp(4_002), { kind: 'del', key: 'meta/left' }], [identityOp]],
]

test('raises no false alarm after a change of versions and a crash at any write', (t) => {
  const released = last(olderLife(EMPTY, [EVERY_RECORD]))
  for (const first of [WHOLE, released, last(life(released, [[bootsOp(8)]]))]) {
    t.is(said(first), '')
    for (const batches of livesFrom(nextBoots(first))) {
      for (const older of [first, ...olderLife(first, batches)]) {
        t.is(said(older), '')
        for (const newer of life(older, [[nextBoots(older)], [grantOp(4)], [noPromiseOp(2)]])) {
          t.is(said(newer), '')
          // From its first write on everything is sealed again.
          const less = new Map(newer)
          less.delete(key('grant', vmOf(2)))
          t.is(said(less), 'a grant is missing')
        }
      }
    }
  }
})

test('detects the loss of the first seal after an older version, if later writes exist', (t) => {
  const released = last(olderLife(EMPTY, [EVERY_RECORD]))
  const [first = EMPTY, second = EMPTY] = life(released, [[bootsOp(8), promiseOp(5)], [counted(13)]])
  const later = [...second].filter(([at, value]) => first.get(at) !== value)
  t.is(said(new Map([...released, ...later])), 'a promise is missing')
})

test('after kill -9 at any write the store is sound and has all acknowledged writes', async (t) => {
  const folder = join(await folderOf(t), 'store')
  let told = 0
  for (const more of [3, 40, 1, 17]) {
    const end = told + more
    const child = fork(join(import.meta.dirname, 'write-promises.ts'), [folder, String(told)])
    child.on('message', (n) => {
      told = Number(n) + 1
      if (told >= end) child.kill('SIGKILL')
    })
    await once(child, 'exit', { signal: AbortSignal.timeout(30_000) })
    t.is(child.signalCode, 'SIGKILL')
    const store = await openStore(folder)
    if (!store.ok) return t.fail(JSON.stringify(store.failure))
    t.deepEqual(store.value.damage, [])
    t.true(store.value.recovered(key('promise')).length >= told)
    await store.value.close()
  }
})
