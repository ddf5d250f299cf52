/** Which data folders a peer accepts, as a table. */
import test from 'ava'
import { checkBinding, type FoundMark } from '../../../../node/cluster/data-folder/binding-check.ts'
import type { Binding, Facts, Position } from '../../../../storage/records.ts'

const A = '01JD0000000000000000B1ND1A'
const B = '01JD0000000000000000B1ND1B'
const host: Facts = { machine: 'm1', product: 'p1', fileSystem: 'f1', folder: 'inode 1' }
const bound = (counter: number, more: Partial<Binding> = {}): Binding => ({
  id: A,
  incarnation: 1,
  counter,
  ...host,
  ...more,
})
const mark = (counter: number, more: Partial<Position> = {}): FoundMark => ({
  kind: 'mark',
  mark: { id: A, incarnation: 1, counter, ...more },
})
const none: FoundMark = { kind: 'none' }
const damaged: FoundMark = { kind: 'damaged', why: 'it is damaged' }
const unusable: FoundMark = { kind: 'unusable', why: 'it cannot be read' }

const rows: [
  what: string,
  binding: Binding | undefined,
  found: FoundMark,
  now: Partial<Facts>,
  expected: string | RegExp,
][] = [
  ['a folder without a binding', undefined, none, {}, 'first'],
  ['a folder without a binding, where no mark can be written', undefined, unusable, {}, 'first'],
  ['binding and mark with the same counter', bound(7), mark(7), {}, 'bound'],
  ['a crash between writing the binding and the mark', bound(8), mark(7), {}, 'bound'],
  ['a crash between writing the first binding and its mark', bound(1), none, {}, 'bound'],
  ['a binding whose mark could never be written', bound(1), unusable, {}, 'bound'],
  [
    'a crash of peer replace between binding and mark',
    bound(1, { id: B, incarnation: 2 }),
    mark(40),
    {},
    'bound',
  ],
  ['a backup of an hour ago', bound(6), mark(7), {}, /older than its mark/],
  ['a backup of last year', bound(2), mark(900), {}, /its counter is 2, that of the mark 900/],
  ['a backup from before the first binding', undefined, mark(3), {}, /has no binding/],
  [
    'a backup from before peer replace',
    bound(99),
    mark(2, { id: B, incarnation: 2 }),
    {},
    /was replaced since/,
  ],
  [
    'a folder that was replaced twice, with the mark from before',
    bound(9, { id: B, incarnation: 3 }),
    mark(5),
    {},
    /replaced since/,
  ],
  ['a mark that was restored from a backup', bound(9), mark(7), {}, /its mark is older than the folder/],
  ['a mark that is missing', bound(9), none, {}, /mark is missing/],
  ['a mark that cannot be read', bound(9), unusable, {}, /cannot be read: it cannot/],
  ['a mark that is damaged', bound(9), damaged, {}, /cannot be read: it is damaged/],
  ['a damaged mark and a folder without a binding', undefined, damaged, {}, /cannot be read/],
  ['a copy on another machine', bound(7), none, { machine: 'm2' }, /machine m1, and this is m2/],
  ['a copy on a clone of the machine, with the mark', bound(7), mark(7), { product: 'p2' }, /uuid p1/],
  ['a copy on another file system', bound(7), mark(7), { fileSystem: 'f2' }, /file system f1/],
  [
    'a copy beside the original',
    bound(7),
    mark(7),
    { folder: 'inode 2' },
    /folder with inode 1, and this is inode 2/,
  ],
  [
    'a copy on another machine, before the first mark was written',
    bound(1),
    none,
    { machine: 'm2' },
    /machine m1/,
  ],
  ['facts that cannot be read now', bound(7), mark(7), { machine: '', product: '', fileSystem: '' }, 'bound'],
  [
    'a fact that could not be read when the folder was bound',
    bound(7, { product: '' }),
    mark(7),
    { product: 'p2' },
    'bound',
  ],
]

for (const [what, binding, found, now, expected] of rows)
  test(what, (t) => {
    const checked = checkBinding(binding, found, { ...host, ...now })
    if (typeof expected === 'string') return void t.is(checked.kind, expected as typeof checked.kind)
    t.is(checked.kind, 'mismatch')
    t.regex(checked.kind === 'mismatch' ? checked.why : '', expected)
  })
