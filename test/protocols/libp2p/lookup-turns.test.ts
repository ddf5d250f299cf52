import test from 'ava'
import { firstTurn, LookupTurns } from '../../../protocols/libp2p/lookup-turns.ts'

/** For each of the peers that are away: the seconds at which it is looked up, when each is dialled once a second. */
function lookups(away: number, seconds: number, chance = 0): number[][] {
  const turns = new LookupTurns()
  const peers = Array.from({ length: away }, () => ({
    turn: firstTurn(0, 30, chance),
    times: [] as number[],
  }))
  for (let second = 0; second < seconds; second++)
    for (const { turn, times } of peers) if (turns.take(turn, second * 1_000)) times.push(second)
  return peers.map(({ times }) => times)
}

test('a peer that stays away is looked up less and less often', (t) => {
  t.deepEqual(lookups(1, 2_000), [[5, 35, 95, 215, 455, 935, 1_895]])
})

test('the peers of a mesh do not look up the same one at once', (t) => {
  t.deepEqual(lookups(1, 60, 0.5), [[35]])
})

test('twenty peers that are cut off cause one lookup in ten seconds at most, and each has its turn', (t) => {
  const times = lookups(20, 3_600)
  t.true(times.flat().length <= 360)
  t.true(times.every((each) => each.length >= 5))
})
