/**
 * One channel over several lanes: frames arrive once and in order, whatever lanes do, and few pieces are held ahead of
 * their turn.
 */
import test from 'ava'
import { type Lane, LANE_PIECES, LaneSender } from '../../../protocols/bulk/lane-sender.ts'
import {
  ackTimeMs,
  packAck,
  packPiece,
  type Piece,
  PIECE_BYTES,
  readPiece,
  Reassembly,
} from '../../../protocols/bulk/pieces.ts'
import { BULK_AHEAD_PIECES } from '../../../protocols/limits.ts'
import { fc, testProp } from '../../properties.ts'

/** A lane with the pieces and the acknowledgements that are in flight. */
type Wire = Lane & { readonly pieces: Uint8Array[]; readonly acks: number[] }
const wire = (): Wire => ({ isFull: false, flights: [], pieces: [], acks: [] })

const open = (first = 0): { reassembly: Reassembly; out: Buffer[]; ended: () => boolean } => {
  const out: Buffer[] = []
  let hasEnded = false
  const reassembly = new Reassembly(
    { frame: (frame) => out.push(Buffer.from(frame)), end: () => (hasEnded = true) },
    first,
  )
  return { reassembly, out, ended: () => hasEnded }
}

const frames = fc.array(
  fc.record({ head: fc.nat(40), body: fc.oneof(fc.nat(100), fc.nat(5 * PIECE_BYTES)) }),
  { maxLength: 20 },
)
/** What happens on which lane: mostly a piece or an acknowledgement arrives; rarely the lane closes. */
const turns = fc.infiniteStream(
  fc.tuple(
    fc.nat(),
    fc.oneof({ weight: 20, arbitrary: fc.boolean() }, { weight: 1, arbitrary: fc.constant('closes') }),
  ),
)

testProp(
  'frames arrive once and in order, however lanes overtake each other or close',
  [frames, fc.integer({ min: 1, max: 6 }), fc.constantFrom(0, 2 ** 32 - 3), turns],
  (t, sent, count, first, stream) => {
    const { reassembly, out, ended } = open(first)
    const lanes = Array.from({ length: count }, wire)
    const sender = new LaneSender(lanes, first)
    const expected = sent.map(({ head, body }, n) => {
      const parts = [new Uint8Array(head).fill(n), new Uint8Array(body).fill(n + 100)] as const
      sender.add(...parts)
      return Buffer.concat(parts)
    })
    sender.end()
    for (const [at, what] of stream) {
      for (let next = sender.next({ lanes: count, wholeBytesMax: 0, nowMs: 0 }); next !== undefined;) {
        next.lane.pieces.push(Buffer.concat([next.head, next.body]))
        next = sender.next({ lanes: count, wholeBytesMax: 0, nowMs: 0 })
      }
      if (ended()) break
      const lane = lanes[at % lanes.length] as Wire
      if (count > 1) t.true(lane.flights.length <= LANE_PIECES || lanes.length === 1)
      if (what === 'closes' && lanes.length > 1) {
        lanes.splice(lanes.indexOf(lane), 1)
        t.true(sender.recover(lane))
      } else if (what === true) {
        const piece = lane.pieces.length > 0 && (readPiece(lane.pieces.shift() as Uint8Array) as Piece)
        if (piece === false) continue
        t.true(reassembly.add(piece))
        lane.acks.push(piece.number)
      } else if (lane.acks.length > 0) t.true(sender.acknowledge(lane, lane.acks.shift() as number, 0, 0))
    }
    t.is(reassembly.arrivingBytes, 0)
    t.is(out.length, expected.length)
    t.true(out.every((frame, n) => frame.equals(expected[n] as Buffer)))
  },
)

test('a piece that was overtaken is sent again over another lane', (t) => {
  const lanes = [wire(), wire()]
  const sender = new LaneSender(lanes)
  sender.add(new Uint8Array(0), new Uint8Array(20 * PIECE_BYTES))
  const numbers: number[] = []
  const use = { lanes: 2, wholeBytesMax: 0, nowMs: 0 }
  for (let next = sender.next(use); next !== undefined; next = sender.next(use)) {
    numbers.push((readPiece(next.head) as Piece).number)
    // The first lane acknowledges nothing.
    if (next.lane === lanes[1]) t.true(sender.acknowledge(next.lane, numbers.at(-1) as number, 0, 0))
  }
  t.is(numbers.filter((number) => number === 0).length, 2)
})

test('a fast single lane carries whole frames, without a copy', (t) => {
  const lanes = [wire()]
  const sender = new LaneSender(lanes)
  const body = new Uint8Array(10 * PIECE_BYTES)
  sender.add(Uint8Array.of(1), body)
  const next = sender.next({ lanes: 1, wholeBytesMax: 20 * PIECE_BYTES, nowMs: 0 })
  t.is(next?.body, body)
  // A whole frame cannot be sent again.
  t.false(sender.recover(lanes.pop() as Wire))
})

test('a single lane has no more in flight than its window', (t) => {
  const lane = wire()
  const sender = new LaneSender([lane])
  sender.add(new Uint8Array(0), new Uint8Array(20 * PIECE_BYTES))
  const go = (): number => {
    let count = 0
    while (
      sender.next({
        lanes: 1,
        wholeBytesMax: 20 * PIECE_BYTES,
        link: { minRttMs: 40, isShared: false },
        nowMs: 0,
      }) !== undefined
    )
      count++
    return count
  }
  const first = go()
  t.true(first > 0 && first < 10)
  t.is(go(), 0)
  t.true(sender.acknowledge(lane, 0, 0, 0))
  t.is(go(), 1)
})

const piece = (number: number, bytes = new Uint8Array(1), kind: Piece['kind'] = 'last'): Piece => ({
  kind,
  number,
  bytes,
})

const refused: [what: string, ...pieces: Piece[]][] = [
  ['too far ahead', piece(BULK_AHEAD_PIECES)],
  ['too long before its turn', piece(1, new Uint8Array(PIECE_BYTES + 1))],
  ['too short for one that is followed by more', piece(0, new Uint8Array(1), 'more')],
  [
    'the end of a channel in the middle of a frame',
    piece(0, new Uint8Array(PIECE_BYTES), 'more'),
    piece(1, new Uint8Array(0), 'end'),
  ],
  [
    'beyond the longest frame',
    ...Array.from({ length: 65 }, (_, n) => piece(n, new Uint8Array(PIECE_BYTES), 'more')),
  ],
]
for (const [what, ...pieces] of refused)
  test(`a piece is refused that is ${what}`, (t) => {
    const { reassembly, out } = open()
    const last = pieces.pop() as Piece
    t.true(pieces.every((each) => reassembly.add(each)))
    t.false(reassembly.add(last))
    t.deepEqual(out, [])
  })

const kept: [what: string, packed: Uint8Array, hex: string][] = [
  ['a piece', packPiece('last', 7, Uint8Array.of(1, 2)), '01000000070102'],
  ['an acknowledgement', packAck(7, 1_234.567), '030000000700000012d687'],
]
for (const [what, packed, hex] of kept)
  test(`${what} keeps its bytes`, (t) => {
    t.is(Buffer.from(packed).toString('hex'), hex)
  })

test('an acknowledgement carries its send time', (t) => {
  t.is(ackTimeMs(readPiece(packAck(7, 1_234.567)) as Piece), 1_234.567)
  t.is(ackTimeMs(readPiece(packPiece('ack', 7)) as Piece), undefined)
})

test('a frame that is not a piece is refused', (t) => {
  for (const frame of [[], [0, 0, 0, 0], [9, 0, 0, 0, 0]]) t.is(readPiece(Uint8Array.from(frame)), undefined)
  t.like(readPiece(packPiece('more', 2 ** 32 - 1, Uint8Array.of(7))), { kind: 'more', number: 2 ** 32 - 1 })
})
