import test from 'ava'
import { STANDING_PEERS, WATCH_METERED_MS, WATCH_MS } from '../../../protocols/limits.ts'
import { RANK } from '../../../protocols/membership/claim.ts'
import {
  choose,
  type Layout,
  layoutOf,
  type NeighbourCandidate,
} from '../../../protocols/membership/neighbours.ts'
import { World } from '../../../simulator/world.ts'

const placesOf = (
  count: number,
  more: (n: number) => Partial<NeighbourCandidate> = () => ({}),
): NeighbourCandidate[] =>
  Array.from({ length: count }, (_, n) => ({
    peer: `p${n}`,
    site: `s${n}`,
    metered: false,
    relayed: false,
    ...more(n),
  }))

const chosenBy = (self: string, places: NeighbourCandidate[], alive = places, connected = alive) =>
  choose(
    layoutOf(self, places) as Layout,
    (peer) => (alive.some((each) => each.peer === peer) ? RANK.alive : RANK.unreachable),
    new Set(connected.map(({ peer }) => peer).filter((peer) => peer !== self)),
  )

test('whichever peers are gone or metered, each live site is watched, and comparisons reach every peer', (t) => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new World(seed).random('places')
    const meteredSites = random() * 12
    const places = placesOf(16, () => {
      const site = Math.floor(random() * 10)
      return { site: `s${site}`, metered: site < meteredSites }
    })
    const alive = places.filter(() => random.chance(0.7))
    const chosen = new Map(alive.map(({ peer }) => [peer, chosenBy(peer, places, alive)]))
    const isWatched = ({ peer }: NeighbourCandidate) =>
      chosen.values().some(({ probed }) => (probed.get(peer) ?? Infinity) <= WATCH_METERED_MS)
    for (const hosts of Map.groupBy(alive, ({ site }) => site).values())
      t.true(hosts.some(isWatched), `seed ${seed}`)
    for (const { peer } of alive) {
      const told = new Set([peer])
      for (const each of told) for (const next of chosen.get(each)?.compared ?? []) told.add(next)
      t.true(told.isSupersetOf(chosen), `seed ${seed}`)
    }
  }
})

test('a peer among 400 keeps as few connections as one among 40, and watches one site', (t) => {
  for (const count of [40, 400]) {
    const { probed, standing } = chosenBy('p0', placesOf(count))
    t.true(standing.size <= STANDING_PEERS + 1)
    t.deepEqual([...probed.values()], [WATCH_MS])
  }
})

test('peers that need no relay and are not metered are preferred', (t) => {
  const places = placesOf(40, (n) => ({ relayed: n < 20, metered: n >= 23 }))
  const { probed, standing } = chosenBy('p0', places)
  t.deepEqual(
    [...standing.difference(probed)].sort(),
    ['p20', 'p21', 'p22'].filter((peer) => !probed.has(peer)),
  )
})

test('a peer that a firewall lets reach one site only stays connected to it', (t) => {
  const places = placesOf(400)
  t.true(chosenBy('p0', places, places, places.slice(399)).standing.has('p399'))
})

test('a peer without any connection dials all, but suspects only a few', (t) => {
  const places = placesOf(40)
  const { isCutOff, probed, standing } = chosenBy('p0', places, places, [])
  t.deepEqual([isCutOff, probed.size, standing.size], [false, STANDING_PEERS, 39])
  t.true(
    chosenBy(
      'p0',
      places,
      places.filter(({ peer }) => !probed.has(peer)),
      [],
    ).isCutOff,
  )
})
