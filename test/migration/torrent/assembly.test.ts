import test from 'ava'
import {
  Assembly,
  chunksIn,
  chunksOf,
  type FilePosition,
  piecesOf,
} from '../../../migration/torrent/assembly.ts'
import { nextChunks } from '../../../migration/torrent/chunk-window.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { fc, testProp } from '../../properties.ts'

const placed = fc
  .record({
    offset: fc.oneof(fc.constant(0), fc.nat(3 * CHUNK_BYTES)),
    bytes: fc.integer({ min: 1, max: 4 * CHUNK_BYTES }),
    after: fc.nat(2 * CHUNK_BYTES),
    pieceBytes: fc.oneof(
      fc.constantFrom(16 * 1024, 64 * 1024, CHUNK_BYTES, 4 * CHUNK_BYTES),
      fc.integer({ min: 16 * 1024, max: 3 * CHUNK_BYTES }),
    ),
  })
  .map(({ offset, bytes, after, pieceBytes }): FilePosition => {
    return { offset, bytes, pieceBytes, torrentBytes: offset + bytes + after }
  })

/** Byte `i` of the torrent. */
const at = (i: number): number => (i * 31 + (i >> 8) * 7) & 0xff

testProp(
  'a file is put together from its pieces, in whatever order they come',
  [placed, fc.infiniteStream(fc.nat())],
  (t, where, dice) => {
    const wanted = new Set<number>()
    for (let index = 0; index < chunksIn(where); index++) {
      const { from, to } = piecesOf(where, index)
      for (let piece = from; piece <= to; piece++) {
        const { from: first, to: last } = chunksOf(where, piece)
        t.true(first <= index && index <= last)
        wanted.add(piece)
      }
    }
    const assembly = new Assembly(where)
    const found = new Uint8Array(where.bytes)
    const pieces = [...wanted]
    while (pieces.length > 0) {
      const [piece = 0] = pieces.splice((dice.next().value ?? 0) % pieces.length, 1)
      const start = piece * where.pieceBytes
      const length = Math.min(where.pieceBytes, where.torrentBytes - start)
      const content = Uint8Array.from({ length }, (_, i) => at(start + i))
      for (const whole of assembly.add(piece, content)) found.set(whole.content, whole.index * CHUNK_BYTES)
    }
    t.is(assembly.incompleteBytes, 0)
    t.true(found.every((byte, i) => byte === at(where.offset + i)))
  },
  { numRuns: 30 },
)

test('a piece outside the file belongs to no chunk', (t) => {
  const where = { offset: 100_000, bytes: 1_000, pieceBytes: 16_384, torrentBytes: 200_000 }
  t.deepEqual(chunksOf(where, 0), { from: 0, to: -1 })
  t.deepEqual(chunksOf(where, 6), { from: 0, to: 0 })
  t.deepEqual(chunksOf(where, 7), { from: 0, to: -1 })
  t.deepEqual(new Assembly(where).add(0, new Uint8Array(16_384)), [])
})

const state = { chunks: 10, window: 3, from: 0, requested: new Set<number>() }
const all = (): boolean => true
const none = (): boolean => false
const cases: [what: string, state: Parameters<typeof nextChunks>[0], next: number[]][] = [
  ['starts with the first chunks', { ...state, isHere: none, isAvailable: all }, [0, 1, 2]],
  ['skips chunks that are here', { ...state, isHere: (c) => c % 2 === 0, isAvailable: all }, [1, 3, 5]],
  [
    'requests nothing while the window is full',
    { ...state, requested: new Set([0, 1, 2]), isHere: none, isAvailable: all },
    [],
  ],
  [
    'replaces a chunk that no peer has any more',
    { ...state, requested: new Set([0, 1, 2]), isHere: none, isAvailable: (c) => c > 1 },
    [3, 4],
  ],
  [
    'but only up to twice the window',
    { ...state, requested: new Set([0, 1, 2, 3, 4, 5]), isHere: none, isAvailable: (c) => c > 5 },
    [],
  ],
  ['no peer is connected', { ...state, isHere: none, isAvailable: none }, []],
  ['requests nothing at the end', { ...state, isHere: all, isAvailable: all }, []],
]
for (const [what, now, next] of cases)
  test(`window: ${what}`, (t) => {
    t.deepEqual(nextChunks(now), next)
  })
