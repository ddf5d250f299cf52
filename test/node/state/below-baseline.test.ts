import test from 'ava'
import { meshCommandAt, siteCommandAt } from '../../../node/state/below-baseline.ts'
import { PAIRS, REMOVED_TOKENS, WAYS_BACK } from '../../../protocols/features.ts'

const PEER = 'anna11111111111111'
const REMOVAL = { kind: 'peer-remove', peer: PEER, nowMs: 1, orphans: 0 } as const
const STOP = {
  kind: 'vm-want',
  vm: '81m14c9m-01MCC5SW2XQSY4V1ME5NPMW7QJ',
  wanted: 'stopped',
  kill: false,
} as const

test('a command that passes loses only the dispensable fields that the level does not know', (t) => {
  const removal = { ...REMOVAL, by: PEER, revokes: true }
  t.deepEqual(meshCommandAt(removal, REMOVED_TOKENS), removal)
  t.deepEqual(meshCommandAt(removal, REMOVED_TOKENS - 1), { ...REMOVAL, by: PEER })
  t.deepEqual(siteCommandAt({ ...STOP, askedMs: 5 }, PAIRS - 1), STOP)
})

test('a command waits if the level would ignore a field that it depends on', (t) => {
  const wish = { ...STOP, askedMs: 5, isWish: true }
  t.deepEqual(
    [PAIRS - 1, PAIRS].map((level) => siteCommandAt(wish, level)),
    [undefined, wish],
  )
  const theft = { ...REMOVAL, stolenMs: 1 }
  t.deepEqual(
    [WAYS_BACK - 1, WAYS_BACK].map((level) => meshCommandAt(theft, level)),
    [undefined, theft],
  )
})

test('other commands wait, even if the level knows them', (t) => {
  t.is(siteCommandAt({ kind: 'site-protect' }, WAYS_BACK), undefined)
})
