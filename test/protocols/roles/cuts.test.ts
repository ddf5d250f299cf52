import test from 'ava'
import { failureOf, resultOf } from '../../../node/features/mesh/cuts.ts'
import { cutsOf } from '../../../protocols/roles/cuts.ts'

/** A letter for each voter: its site. `behind`: sites that share the line `mast`. */
const shown = (voters: string, sides: readonly string[] = [], behind = ''): string[] =>
  cutsOf(
    voters.split('').map((site) => ({ site, uplink: behind.includes(site) ? 'mast' : `site ${site}` })),
    sides.map((side) => side.split('')),
  ).map((cut) => `${failureOf(cut)}: ${resultOf(cut)}`)

const STOPS = 'the mesh cannot change until they return'

test('one site with a majority', (t) => {
  t.deepEqual(shown('aab'), ['site a: the mesh cannot change until it returns: 2 of 3 voters are there'])
  t.deepEqual(shown('a'), ['site a: the mesh cannot change until it returns: 1 of 1 voters are there'])
})

test('sites that would have to fail together', (t) => {
  t.deepEqual(shown('abc'), [`2 of a, b and c together: ${STOPS}: 2 of 3 voters are there`])
  t.deepEqual(shown('abcdefg'), [`4 of a, b, c and 4 more together: ${STOPS}: 4 of 7 voters are there`])
})

test('a shared line, and the links between regions', (t) => {
  t.deepEqual(shown('abcde', ['abcfg', 'de'], 'bc'), [
    `3 of a, b, c and 2 more together: ${STOPS}: 3 of 5 voters are there`,
    'the line mast of b and c: the others go on: they have 3 of 5 voters',
    'the links from d and e to all other sites: the others go on: they have 3 of 5 voters',
  ])
  t.deepEqual(shown('abcde', [], 'abc')[0], `the line mast of a, b and c: ${STOPS}: 3 of 5 voters are there`)
  t.is(
    shown('abcde', ['abc', 'd', 'e'])[1],
    'the links from a, b and c to all other sites: these sites go on alone: they have 3 of 5 voters',
  )
})

test('without voters there is nothing to tell', (t) => {
  t.deepEqual(shown(''), [])
})
