import test from 'ava'
import type { Thread } from '../../../simulator/batch.ts'
import { fewestPeers } from '../../../simulator/nightly/fewest-peers.ts'
import { shrunk, type NightOptions, walk } from '../../../simulator/nightly/night.ts'
import { summary } from '../../../simulator/nightly/summary.ts'

/** Seeds of `bad` fail; those of `odd` never give the same hash twice. */
const subjects = ['good', 'bad', 'odd'].map((name) => {
  let runs = 0
  return {
    name,
    again: (seed: number) => `run ${name} ${seed}`,
    run: async (_: Thread, seed: number) => ({
      why: name === 'bad' && seed !== 7 ? `one owner: vm ${seed}` : '',
      hash: name === 'odd' ? `${runs++}` : 'same',
      cpuMs: 5,
      moments: { struck: 0 },
    }),
    shrink: (seed: number) => ({ what: '2 peers', again: `run ${name} ${seed} small` }),
  }
})

const night = (terms: Partial<NightOptions>) => {
  let left = 9
  return walk({
    subjects,
    firstSeed: 100,
    kept: [],
    threads: [{}, {}] as Thread[],
    isOver: () => left-- <= 0,
    onSeed() {},
    ...terms,
  })
}

test('a night runs each subject by turns, and keeps failures and differing hashes', async (t) => {
  const { subjects: walked, faults } = await night({})
  t.deepEqual(
    [...walked.values()].map(({ seeds }) => seeds),
    [3, 3, 3],
  )
  t.deepEqual(faults.map(({ subject, seed }) => `${subject} ${seed}`).sort(), [
    'bad 100',
    'bad 101',
    'bad 102',
    'odd 100',
    'odd 101',
    'odd 102',
  ])
  const [first] = shrunk(
    faults.filter(({ subject }) => subject === 'bad'),
    subjects,
  )
  t.deepEqual(first?.smaller, { what: '2 peers', again: 'run bad 100 small' })
  t.true(
    shrunk(faults, subjects).every(({ subject, smaller }) => (subject === 'odd') === (smaller === undefined)),
  )
})

test('what earlier nights kept is repeated first, and is kept until it holds', async (t) => {
  const kept = [7, 8].map((seed) => ({ subject: 'bad', seed, why: 'one owner: vm', again: '' }))
  let left = 2
  const { faults, mended } = await night({ kept, isOver: () => left-- <= 0 })
  t.deepEqual([faults.map(({ seed }) => seed), mended.map(({ seed }) => seed)], [[8], [7]])
  const cut = await night({ kept, isOver: () => true })
  t.deepEqual(cut.faults, kept)
})

test('the summary begins with what failed and how to repeat it', async (t) => {
  const about = { day: '2026-12-23', commit: 'abc', firstSeed: 100, minutes: 3 }
  const text = summary(about, await night({}))
  t.regex(
    text,
    /6 failed\. 9 seeds from 100 on, each run twice, in 3 min, at abc\.\n\n## Failed\n\n- \*\*bad\*\*, seed 100: one owner: vm 100\n {2}again: `run bad 100`/,
  )
})

test('a smaller mesh counts only if it breaks the same rule', (t) => {
  t.is(
    fewestPeers(50, 'one owner: vm 1', (peers) =>
      peers >= 13 ? 'one owner: vm 9' : peers > 3 ? 'other: x' : '',
    ),
    13,
  )
  t.is(
    fewestPeers(8, 'one owner: vm 1', () => ''),
    8,
  )
})
