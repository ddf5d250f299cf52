/** Changed blocks of disks arrive as they are, and cost what has changed in them. */
import test from 'ava'
import { DiskDecoder, DiskEncoder, type ReadImages } from '../../../migration/live/disk-difference.ts'
import { BLOCK_BYTES } from '../../../storage/images/fingerprint.ts'
import { fc, testProp } from '../../properties.ts'
import { noise } from './support.ts'

const BLOCKS = 40
const image = noise(BLOCKS * BLOCK_BYTES, 1)
const MISSING = 7
/** An image with a block that cannot be read, and nothing after its end. */
const read: ReadImages = (references) => {
  const content = Buffer.alloc(references.length * BLOCK_BYTES)
  const missing = references.flatMap(({ block }, at) => (block === MISSING || block >= BLOCKS ? [at] : []))
  for (const [at, { block }] of references.entries())
    if (!missing.includes(at))
      image.copy(content, at * BLOCK_BYTES, block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES)
  return { content, missing }
}

const write = fc.record({
  at: fc.nat(BLOCKS * BLOCK_BYTES + 5_000),
  length: fc.nat(9_000),
  seed: fc.nat(3),
})
testProp(
  'any writes, sent in any parts',
  [
    fc.array(
      fc.record({
        writes: fc.array(write, { maxLength: 4 }),
        from: fc.nat(BLOCKS),
        blocks: fc.integer({ min: 1, max: BLOCKS }),
        cut: fc.constantFrom(0, 0, 512),
      }),
      { maxLength: 12 },
    ),
  ],
  (t, rounds) => {
    const bytes = (BLOCKS + 2) * BLOCK_BYTES + 512
    const disk = Buffer.alloc(bytes)
    image.copy(disk)
    const copy = Buffer.from(disk)
    const encoder = new DiskEncoder(read, 5)
    const decoder = new DiskDecoder(read, 5)
    const send = (position: number, end: number): void => {
      const part = encoder.encode({ disk: 0, position, content: disk.subarray(position, end) })
      for (const each of part === undefined ? [] : decoder.decode(part)) copy.set(each.content, each.position)
      t.true(copy.subarray(position, end).equals(disk.subarray(position, end)))
    }
    for (const { writes, from, blocks, cut } of rounds) {
      // Seed 0 writes what the image has there.
      for (const { at, length, seed } of writes)
        disk.set(
          seed === 0 ? image.subarray(at, at + length) : noise(length, seed).subarray(0, bytes - at),
          at,
        )
      send(from * BLOCK_BYTES + cut, Math.min(bytes, (from + blocks) * BLOCK_BYTES))
    }
    send(0, bytes)
  },
  { seed: 1, numRuns: 50 },
)

test('costs what has changed', (t) => {
  const encoder = new DiskEncoder(read)
  const content = Buffer.from(image.subarray(0, 6 * BLOCK_BYTES))
  const cost = (): number => encoder.encode({ disk: 0, position: 0, content })?.data.length ?? 0
  t.is(cost(), 0)
  content.fill(1, 5_000, 5_100)
  t.true(cost() < 200)
  t.is(cost(), 0)
  noise(BLOCK_BYTES, 9).copy(content, BLOCK_BYTES)
  t.true(cost() > 1_000)
  content.fill(2, 5_000, 5_100)
  // As it differs from the last version, not from the image.
  t.true(cost() < 200)
  image.copy(content, 0, 0, content.length)
  t.true(cost() > 0)
})

test('damage and other images are found', (t) => {
  const content = Buffer.from(image.subarray(0, 3 * BLOCK_BYTES)).fill(1, 9, 99)
  const part = new DiskEncoder(read).encode({ disk: 0, position: 0, content })
  if (part === undefined) throw new Error('nothing has changed')
  const refused = { message: /changed blocks/ }
  for (const at of [0, 9, part.data.length - 1]) {
    const data = Uint8Array.from(part.data)
    data[at] = (data[at] ?? 0) ^ 1
    t.throws(() => new DiskDecoder(read).decode({ ...part, data }), refused)
  }
  const other: ReadImages = ({ length }) => ({ content: new Uint8Array(length * BLOCK_BYTES), missing: [] })
  t.throws(() => new DiskDecoder(other).decode(part), refused)
  const none: ReadImages = ({ length }) => ({ content: new Uint8Array(length * BLOCK_BYTES), missing: [0] })
  t.throws(() => new DiskDecoder(none).decode(part), { message: /lacks/ })
})
