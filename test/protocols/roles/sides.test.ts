import test from 'ava'
import { lookAtSides, minorSides, newSidesSeen, sidesOf } from '../../../protocols/roles/sides.ts'
import { long } from '../../tier.ts'
import { type Host, host, ModelGroup } from './group.ts'

/** One peer for each letter; `far` ms between the words, `near` inside of them. */
function mesh(words: string, near = 12, far = 90): Host[] {
  const sites = words.split(' ').flatMap((word, side) => word.split('').map((site) => ({ side, site })))
  return sites.map(({ side, site }) => {
    const others = sites.filter((other) => other.site !== site)
    const rttMs = others.map((other) => [`${other.site}1`, other.side === side ? near : far])
    return host(`${site}1`, site, { rttMs: Object.fromEntries(rttMs) as Record<string, number> })
  })
}
const shown = (hosts: readonly Host[]): string =>
  sidesOf(hosts)
    .map((side) => side.join(''))
    .join(' ')

for (const [words, near, far, sides] of [
  ['abcdef', 12, 90, 'abcdef'],
  ['abcd efg', 12, 90, 'abcd efg'],
  ['abc defgh', 12, 90, 'defgh abc'],
  ['abcd ef gh', 12, 90, 'abcd ef gh'],
  ['abcdef g', 12, 300, 'abcdef g'],
  // Within a region, or hardly longer than other links: nothing that stands out.
  ['abcd efg', 5, 25, 'abcdefg'],
  ['abcd efg', 60, 90, 'abcdefg'],
] as const) {
  test(`sites ${words}, ${near} and ${far} ms apart: sides ${sides}`, (t) => {
    t.is(shown(mesh(words, near, far)), sides)
  })
}

test('what only the leader has measured tells of no sides', (t) => {
  const [leader, ...others] = mesh('abcd efghij')
  t.is(shown([leader as Host, ...others.map((each) => ({ ...each, rttMs: {} }))]), '')
})

test('a side with most sites may have the majority, of three equal ones none', (t) => {
  t.deepEqual(
    [
      ...minorSides([
        ['a', 'b', 'c'],
        ['d', 'e'],
      ]).entries(),
    ],
    [
      ['d', 'others'],
      ['e', 'others'],
    ],
  )
  t.deepEqual([...minorSides([['a', 'b', 'c', 'd'], ['e'], ['f']]).keys()], ['e', 'f'])
  t.is(
    new Set(
      minorSides([
        ['a', 'b'],
        ['c', 'd'],
        ['e', 'f'],
      ]).values(),
    ).size,
    3,
  )
  t.is(minorSides([['a', 'b', 'c']]).size, 0)
})

test('a view replaces another one once it has lasted for two minutes', (t) => {
  const seen = newSidesSeen(0)
  const look = (words: string, fromMs: number, toMs: number): number => {
    for (let nowMs = fromMs; nowMs <= toMs; nowMs += 5_000) lookAtSides(seen, mesh(words), nowMs)
    return seen.inForce.length
  }
  t.is(look('abcd efg', 0, 5_000), 2)
  t.is(look('abcdefg', 10_000, 125_000), 2)
  t.is(look('abcdefg', 130_000, 130_000), 1)
  t.is(look('abcd efg', 135_000, 200_000), 1)
})

const votesOn = (group: ModelGroup, sites: string): number =>
  group.voters.filter((peer) => sites.includes(peer.slice(0, 1))).length

for (const [words, first, declare] of [
  ['abcdefghijkl mnopqrst', 'a1', long],
  ['abcdefghijkl mnopqrst', 'm1', long],
  ['abcd efg', 'e1', long],
  ['abcde fg hi', 'h1', test],
  ['abcdefghi j', 'j1', long],
] as const) {
  declare(
    `sides ${words}, founded by ${first}: the voters of the first one go on without the others`,
    (t) => {
      const group = new ModelGroup('mesh', mesh(words), [first])
      group.run(600_000)
      const [main = ''] = words.split(' ')
      t.is(group.voters.length, 7)
      t.true(votesOn(group, main) >= 4, group.voters.join())
      t.true(votesOn(group, main) <= 5 || words.endsWith(' j'))
      t.is(group.run(700_000), 0)
      // The long link fails: its side is unreachable for an hour, and returns. Votes follow, one side at a time, and rest.
      const others = [...group.hosts.keys()].filter((peer) => !main.includes(peer.slice(0, 1)))
      if (others.includes(group.leader)) return
      for (const peer of others) group.set(peer, { reachable: false })
      group.run(3_600_000)
      for (const peer of others) group.set(peer, { reachable: true })
      t.true(group.run(1_500_000) <= 12)
      t.true(votesOn(group, main) >= 4)
      t.is(group.run(700_000), 0)
    },
  )
}
