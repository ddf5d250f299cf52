import test from 'ava'
import { NEWS_MAX, PACKED_NEWS_MAX } from '../../../protocols/limits.ts'
import { step } from '../../../protocols/membership/membership.ts'
import type { Message, Update } from '../../../protocols/membership/messages.ts'
import { claimOf, updateOf } from '../../../protocols/membership/claim.ts'
import { rosterOf } from '../../../protocols/membership/roster.ts'
import { pack, PACKED_BYTES, unpack } from '../../../protocols/membership/packed-news.ts'
import { newMembership } from '../../../protocols/membership/state.ts'
import { hashOf } from '../../../protocols/rendezvous.ts'
import { random } from '../../../simulator/random.ts'

/** Code of a state that this version does not know. */
const STATES_END = 4
/** These two have the same hash. */
const TWINS = ['costarring', 'liquid']

const unpacked = (packed: Uint8Array, members: readonly string[]): Update[] => {
  const updates: Update[] = []
  unpack(packed, rosterOf(members), (claim) => updates.push(updateOf(rosterOf(members), claim)))
  return updates
}

test('packed rumours are read as they were; members with one hash are not packed', (t) => {
  t.is(hashOf(TWINS[0] ?? ''), hashOf(TWINS[1] ?? ''))
  const members = ['a', 'b', ...TWINS]
  const updates: Update[] = [
    { peer: 'a', state: 'suspect', incarnation: 2 ** 48 - 1, by: 'b' },
    { peer: 'b', state: 'alive', incarnation: 1_795_000_000 },
    { peer: 'a', state: 'unreachable', incarnation: 2 ** 32 },
    { peer: 'b', state: 'lost', incarnation: 0 },
  ]
  const twin: Update = { peer: 'liquid', state: 'alive', incarnation: 1 }
  const roster = rosterOf(members)
  const { packed, others } = pack(
    [twin, ...updates].map((update) => claimOf(roster, update)),
    roster,
  )
  t.deepEqual(others, [claimOf(roster, twin)])
  t.deepEqual(unpacked(packed, members), updates)
  // Strangers, states of a later version and cut rumours are left out.
  t.deepEqual(
    unpacked(packed, ['b']),
    updates.filter(({ peer }) => peer === 'b'),
  )
  const later = Uint8Array.from(packed)
  later[4] = STATES_END
  t.deepEqual(unpacked(later.subarray(0, 2 * PACKED_BYTES + 1), members), updates.slice(1, 2))
})

test('many rumours are packed, unless a neighbour is of a version that cannot read that', (t) => {
  const dice = random(1, 'packed news')
  const others = Array.from({ length: 600 }, (_, n) => `peer${n}`)
  for (const unpacks of [true, undefined]) {
    const m = newMembership({ self: 'self', incarnation: 0, nowMs: 0 }, dice)
    step(m, { kind: 'members', peers: ['self', 'a', 'b', ...others] }, dice)
    const hear = (from: string, message: Message): unknown =>
      step(m, { kind: 'message', from, message }, dice)
    for (const peer of ['a', 'b']) step(m, { kind: 'connection', peer, up: true }, dice)
    hear('a', { kind: 'ack', seq: 0, incarnation: 1, unpacks: true, news: [] })
    hear('b', { kind: 'ack', seq: 0, incarnation: 1, ...(unpacks && { unpacks }), news: [] })
    for (const peer of others) hear('a', { kind: 'gossip', news: [{ peer, state: 'alive', incarnation: 1 }] })
    const sent = step(m, { kind: 'tick', nowMs: 300 }, dice).flatMap((effect) =>
      effect.kind === 'send' && effect.message.kind === 'gossip' ? [effect.message] : [],
    )
    t.is(sent.length, 2)
    for (const { news, packed } of sent) {
      t.is(packed?.length, unpacks === true ? PACKED_NEWS_MAX * PACKED_BYTES : undefined)
      t.is(news.length, unpacks ? 0 : NEWS_MAX)
    }
  }
})
