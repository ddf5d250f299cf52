import test from 'ava'
import { coveringCases, fit, pair, pairsOf } from './cases.ts'
import { differences } from './picture.ts'
import { ACTIONS, PLACES, TRAITS } from './tables.ts'

test('every row meets every row of the other tables, and every trait each other that a VM can have beside it', (t) => {
  const traits = Object.keys(TRAITS)
  const actions = Object.keys(ACTIONS)
  const places = Object.keys(PLACES)
  const all = (rows: string[], others: string[]): string[] =>
    rows.flatMap((row) => others.map((other) => pair(row, other)))
  const together = traits.flatMap((trait) =>
    all(
      [trait],
      traits.filter((other) => other < trait && fit([trait, other])),
    ),
  )
  const met = new Set(coveringCases().flatMap(pairsOf))
  const wanted = [...all(traits, actions), ...all(traits, places), ...all(actions, places), ...together]
  t.deepEqual(
    wanted.filter((each) => !met.has(each)),
    [],
  )
})

test('a trait has not met an action in a VM that refuses it for another trait', (t) => {
  const met = pairsOf({ action: 'drain', place: 'a laptop', traits: ['a forward', 'pinned'] })
  t.true(met.includes(pair('pinned', 'drain')))
  t.false(met.includes(pair('a forward', 'drain')))
})

test('a comparison finds a key that only one side has, at any depth', (t) => {
  t.deepEqual(differences({ nics: [{ mac: 'a', later: 1 }] }, { nics: [{ mac: 'a' }, {}] }), [
    'nics.0.later is 1, not undefined',
    'nics.1 is undefined, not {}',
  ])
})
