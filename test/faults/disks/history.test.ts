import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { random } from '../../../simulator/random.ts'
import { flipByte } from './drive.ts'
import { exactly, History, whyWrong } from './history.ts'
import { apply, type Disks, GARBAGE, MIB, type Order, readRaw, SECTOR_BYTES, writeRaw } from './sectors.ts'
import { drawImage } from './writes.ts'

const write = (sector: number, stamp: number): Order => ({
  kind: 'write',
  disk: 0,
  sector: MIB + sector,
  count: 8,
  stamp,
  step: 1,
})
const FIRST = write(0, 100)
const SECOND = write(16, 200)

function after(...orders: Order[]): Disks {
  const disks = [new Uint32Array(2 * MIB)]
  for (const order of orders) apply(disks, order)
  return disks
}

/** The first order lasts from 10 to 20, and the second from 30 to 40. */
function historyWith(second: Order): History {
  const history = new History()
  history.settle(after(), 0)
  history.begin(FIRST, 10)(20)
  history.begin(second, 30)(40)
  return history
}

test('a point has every write that was flushed before it began, and none that was sent after it ended', (t) => {
  const expected = historyWith(SECOND).between(22, 28)
  t.is(whyWrong(expected, after(FIRST)), undefined)
  t.regex(
    whyWrong(expected, after()) ?? '',
    /^8 sectors in 1 runs are wrong: 8 from sector 2048 of disk 0 on, with stamp 0 instead of 64$/,
  )
  t.truthy(whyWrong(expected, after(FIRST, SECOND)))
})

test('a point is one moment: it may have a part of the write in progress, but no later write without an earlier one', (t) => {
  const expected = historyWith(SECOND).between(5, 50)
  t.is(whyWrong(expected, after({ ...FIRST, count: 3 })), undefined)
  t.is(whyWrong(expected, after(FIRST, { ...SECOND, count: 3 })), undefined)
  t.truthy(whyWrong(expected, after(SECOND)))
  t.truthy(whyWrong(expected, after({ ...FIRST, count: 3 }, SECOND)))
})

test('a write without a flush may be lost, and a trim may be ignored, until the guest has read the disk', (t) => {
  const uncertain: Order[] = [
    { ...SECOND, isUnflushed: true },
    { kind: 'trim', disk: 0, sector: MIB, count: 4 },
  ]
  for (const order of uncertain) {
    const history = historyWith(order)
    t.is(whyWrong(history.between(50), after(FIRST)), undefined)
    t.is(whyWrong(history.between(50), after(FIRST, order)), undefined)
    t.truthy(whyWrong(history.between(50), after()))
    history.settle(after(FIRST, order), 60)
    t.truthy(whyWrong(history.between(70), after(FIRST)))
  }
})

test('a disk of another size is wrong, and so is a missing one', (t) => {
  t.truthy(whyWrong(exactly(after()), [new Uint32Array(2 * MIB + 1)]))
  t.truthy(whyWrong(exactly(after()), []))
})

test('a raw file gives its stamps back, and one changed byte makes its sector garbage', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-sectors-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'raw')
  const program = Buffer.from('boot')
  const stamps = drawImage(random(1, 'image'), 2)
  writeRaw(path, stamps, program)
  t.is(whyWrong(exactly([stamps]), [readRaw(path, program)]), undefined)
  for (const sector of [0, MIB + 5]) await flipByte(path, sector * SECTOR_BYTES + 300)
  const garbage = [...readRaw(path, program).entries()].flatMap(([sector, stamp]) =>
    stamp === GARBAGE ? sector : [],
  )
  t.deepEqual(garbage, [0, MIB + 5])
})
