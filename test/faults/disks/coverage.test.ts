import test from 'ava'
import { EXCEPTIONS, leftOut, used } from './coverage.ts'
import { layoutOf } from './layout.ts'

test('every operation that may change a disk is used by a step of the disks lab, or is excused', (t) => {
  t.deepEqual(
    leftOut(),
    [],
    'add a step to test/faults/disks/steps/, or a reason to test/faults/disks/coverage.ts',
  )
})

test('no operation is excused that a step uses', (t) => {
  const excused = Object.values(EXCEPTIONS).flat()
  t.deepEqual(
    used().filter((method) => excused.includes(method)),
    [],
  )
})

test('every seed has all file systems and all stores, and nine seeds give each store each file system at the harbour', (t) => {
  const pairs = new Set<string>()
  for (let seed = 1; seed <= 9; seed++) {
    const hosts = layoutOf(seed, () => '')
    const harbour = hosts.filter(({ site }) => site === 'harbour')
    t.is(new Set(harbour.flatMap(({ fileSystems }) => Object.values(fileSystems))).size, 3)
    t.is(new Set(hosts.map(({ store }) => store)).size, 3)
    for (const { fileSystems, store } of harbour) pairs.add(`${store} ${fileSystems.default}`)
  }
  t.is(pairs.size, 9)
})
