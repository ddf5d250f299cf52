/** The format of deltas, and what several of them have together. */
import test from 'ava'
import {
  layOutDelta,
  overlaid,
  parseDelta,
  type Piece,
  piecesIn,
  placesOfData,
} from '../../../storage/images/disk-delta.ts'
import { fc, testProp } from '../../properties.ts'

const BLOCK = 4_096
const BLOCKS = 24
/** The last block is short. */
const DISK_BYTES = BLOCKS * BLOCK - 512

/** What a delta has at each block of the disk. */
const states = fc.array(fc.constantFrom('nothing', 'data', 'zeros'), { minLength: BLOCKS, maxLength: BLOCKS })

const layoutOf = (blocks: readonly string[]) =>
  layOutDelta(
    DISK_BYTES,
    blocks
      .map((state, block) => ({
        state,
        start: block * BLOCK,
        length: Math.min(BLOCK, DISK_BYTES - block * BLOCK),
      }))
      .filter(({ state }) => state !== 'nothing')
      .map(({ state, ...extent }) => (state === 'zeros' ? { ...extent, isZeros: true as const } : extent))
      .toReversed(),
  )

testProp(
  'each block is found in the newest delta that has it',
  [fc.array(states, { maxLength: 6 })],
  (t, deltas) => {
    const pieces = deltas
      .map((blocks, delta) => parseDelta(layoutOf(blocks).head, DISK_BYTES, delta).pieces)
      .reduce<Piece[]>(overlaid, [])
    t.true(pieces.every(({ length, start }, at) => start + length <= (pieces[at + 1]?.start ?? DISK_BYTES)))
    for (let block = 0; block < BLOCKS; block++) {
      const delta = deltas.findLastIndex((blocks) => blocks[block] !== 'nothing')
      const before = deltas[delta]?.slice(0, block).filter((state) => state === 'data').length ?? 0
      const offset = deltas[delta]?.[block] === 'data' ? (1 + before) * BLOCK : undefined
      const extent = { start: block * BLOCK, length: Math.min(BLOCK, DISK_BYTES - block * BLOCK) }
      t.deepEqual(piecesIn(pieces, extent), delta < 0 ? [] : [{ ...extent, delta, offset }])
    }
  },
)

testProp('the data of a delta leads back to its places on the disk', [states], (t, blocks) => {
  const layout = layoutOf(blocks)
  const data = blocks.flatMap((state, block) => (state === 'data' ? [block * BLOCK] : []))
  t.is(layout.bytes, (1 + data.length) * BLOCK)
  const found = data.flatMap((_, at) => placesOfData(layout)({ start: (1 + at) * BLOCK, length: BLOCK }))
  t.deepEqual(
    found.map(({ start }) => start),
    data,
  )
})

test('the format stays as it is', (t) => {
  const { head } = layOutDelta(2 ** 44, [
    { start: 2 * BLOCK, length: 3 * BLOCK },
    { start: 2 ** 43, length: 2 ** 43, isZeros: true },
  ])
  const table = ['00000002 00000003', '80000000 c0000000', 'c0000000 c0000000']
  t.is(
    head.toString('hex', 0, 44),
    `4757444c 00000001 0000100000000000 00000003 ${table.join('')}`.replaceAll(' ', ''),
  )
})

test('a table that leads outside its disk is refused', (t) => {
  const { head } = layoutOf(['data', 'nothing', 'data'])
  const changes = {
    version: [4, 2],
    size: [12, 1],
    count: [16, 2 ** 31],
    overlap: [28, 0],
    empty: [24, 0],
    past: [32, BLOCKS],
  }
  for (const [what, [at, value]] of Object.entries(changes)) {
    const changed = Buffer.from(head)
    changed.writeUInt32BE(value as number, at)
    t.like(
      t.throws(() => parseDelta(changed, DISK_BYTES, 0), undefined, what),
      { failure: { code: 'IMAGE_INVALID' } },
    )
  }
})
