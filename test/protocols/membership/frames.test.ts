import test from 'ava'
import { PACKED_NEWS_MAX } from '../../../protocols/limits.ts'
import { type Message, message } from '../../../protocols/membership/messages.ts'
import { claimOf } from '../../../protocols/membership/claim.ts'
import { rosterOf } from '../../../protocols/membership/roster.ts'
import { pack, PACKED_BYTES } from '../../../protocols/membership/packed-news.ts'
import { isUnknown } from '../../../protocols/shape.ts'
import { golden, sturdy } from '../golden.ts'

const a = '12D3KooWGzxzKZYveHXtpG6AsrUJBcWxHBFS2HsEoGTxrMLvKXtf'
const b = '12D3KooWA8EXV3KjBxEU5EnsPfneLx84vMWAtTBQBeyooN82KSuX'
const news: Message['news'] = [
  { peer: a, state: 'suspect', incarnation: 3, by: b },
  { peer: b, state: 'alive', incarnation: 1_795_000_000 },
]

const messages: Message[] = [
  { kind: 'ping', seq: 7, news },
  { kind: 'ping-req', seq: 4_294_967_295, target: a, news: [] },
  { kind: 'ack', seq: 7, incarnation: 12, news },
  { kind: 'nack', seq: 7, tried: true, news: [] },
  { kind: 'gossip', news },
]

for (const each of messages) golden(`membership-${each.kind}`, message, each)
golden('membership-ack-unpacks', message, { kind: 'ack', seq: 7, incarnation: 12, unpacks: true, news: [] })
golden('membership-gossip-packed', message, {
  kind: 'gossip',
  news: [],
  packed: pack(
    news.map((update) => claimOf(rosterOf([a, b]), update)),
    rosterOf([a, b]),
  ).packed,
})
sturdy('a ping', message, { kind: 'ping', seq: 7, news })

const update = { peer: a, state: 'lost', incarnation: 1 } as const
const refused: [what: string, message: unknown, at: string][] = [
  ['no news', { kind: 'ping', seq: 1 }, 'membership.news'],
  [
    'a negative incarnation',
    { kind: 'gossip', news: [{ ...update, incarnation: -1 }] },
    'membership.news.0.incarnation',
  ],
  ['a peer that is none', { kind: 'gossip', news: [{ ...update, peer: '0' }] }, 'membership.news.0.peer'],
]

for (const [what, said, at] of refused) {
  test(`a message with ${what} is refused`, (t) => {
    t.like(
      t.throws(() => message.encode(said as Message)),
      { failure: { code: 'FRAME_INVALID', at } },
    )
  })
}

test('known fields of a newer version are read', (t) => {
  const news = [{ ...update, state: 'dead' }, ...Array.from({ length: 9 }, () => update)]
  t.deepEqual(
    message.encode({ kind: 'gossip', news } as Message),
    message.encode({ kind: 'gossip', news: news.slice(1, 8) } as Message),
  )
  t.true(isUnknown(t.throws(() => message.encode({ kind: 'sync', news: [] } as never))))
})

test('the most packed news fits in a frame', (t) => {
  const packed = new Uint8Array(PACKED_NEWS_MAX * PACKED_BYTES)
  t.notThrows(() =>
    message.encode({ kind: 'gossip', news: Array.from({ length: 8 }, () => ({ ...update, by: b })), packed }),
  )
})

test('the most news fits in one packet', (t) => {
  const most: Message = {
    kind: 'ping-req',
    seq: 2 ** 32,
    target: a,
    news: Array.from({ length: 8 }, () => ({ ...update, by: b })),
  }
  t.true(message.encode(most).length <= 1_400)
})
