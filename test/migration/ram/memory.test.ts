/** The memory of a guest crosses a link: what comes out is what went in, and costs what it should. */
import test from 'ava'
import { BlockIndex, blockFinder } from '../../../migration/ram/block-finder.ts'
import { MemoryDecoder, type ReadBlocks } from '../../../migration/ram/decoder.ts'
import { MemoryEncoder } from '../../../migration/ram/encoder.ts'
import { Versions } from '../../../migration/ram/versions.ts'
import { fingerprintsOf } from '../../../storage/images/fingerprint.ts'
import { noise } from '../../noise.ts'
import { fc, testProp } from '../../properties.ts'
import { head, type Page, part, section } from './guest-stream.ts'

const PAGE = 4_096
const IMAGE = noise(64 * PAGE, 7)
const read: ReadBlocks = (references) =>
  Buffer.concat(references.map(({ block }) => IMAGE.subarray(block * PAGE, (block + 1) * PAGE)))
const index = new BlockIndex()
index.add(0, 0, fingerprintsOf(IMAGE))
const find = blockFinder(index, read)
const VERSION_BYTES = 40 * PAGE

function encode(stream: Buffer, cuts: readonly number[] = []): Uint8Array[] {
  const encoder = new MemoryEncoder(find, new Versions(VERSION_BYTES))
  const frames: Uint8Array[] = []
  let at = 0
  for (const cut of [...cuts.toSorted((a, b) => a - b), stream.length]) {
    const piece = Buffer.from(stream.subarray(at, cut))
    frames.push(...encoder.feed(piece))
    // The encoder must not keep the piece.
    piece.fill(0xff)
    if (cut % 3 === 0) frames.push(...encoder.flush())
    at = cut
  }
  return [...frames, ...encoder.end()]
}

function decode(frames: readonly Uint8Array[]): { stream: Buffer; isComplete: boolean } {
  const decoder = new MemoryDecoder(read, new Versions(VERSION_BYTES))
  const stream = Buffer.concat(frames.map((frame) => decoder.decode(frame)))
  return { stream, isComplete: decoder.isComplete }
}

const page: fc.Arbitrary<Page> = fc.record({
  block: fc.constantFrom('pc.ram', 'pc.ram', 'pc.ram', 'vga.vram'),
  page: fc.oneof(fc.nat(60), fc.nat(2 ** 30)),
  content: fc.oneof(
    fc.constant(undefined),
    fc.nat(63).map((block) => IMAGE.subarray(block * PAGE, (block + 1) * PAGE)),
    fc.nat(5).map((seed) => noise(PAGE, seed + 100)),
    fc.nat(PAGE - 1).map((at) => Buffer.from(noise(PAGE, 100)).fill(1, at, at + 1)),
  ),
})
const other = fc.oneof(
  fc.uint8Array({ maxLength: 300 }).map((state) => section(4, 9, state)),
  fc.uint8Array({ maxLength: 300 }).map((state) => section(2, 3, state)),
  // What looks like a section of memory.
  fc
    .uint8Array({ maxLength: 300 })
    .map((state) => section(4, 9, part([], true).subarray(0, 5 + (state.length % 9)))),
  fc.uint8Array({ maxLength: 30 }).map((state) => Buffer.from(state)),
)
const stream = fc
  .array(
    fc.oneof({ weight: 3, arbitrary: fc.array(page, { maxLength: 80 }).map((pages) => part(pages)) }, other),
    {
      maxLength: 8,
    },
  )
  .map((parts) => Buffer.concat([head(), ...parts]))

testProp(
  'any stream comes out as it went in, whatever its pieces',
  [stream, fc.array(fc.nat(500_000), { maxLength: 30 }), fc.option(fc.nat(500_000))],
  (t, whole, cuts, end) => {
    const sent = end === null ? whole : whole.subarray(0, end)
    const { stream: received, isComplete } = decode(
      encode(
        sent,
        cuts.filter((cut) => cut < sent.length),
      ),
    )
    t.true(received.equals(sent) && isComplete)
  },
  { seed: 1, numRuns: 150 },
)

const pagesOf = (contents: readonly (Uint8Array | undefined)[]): Page[] =>
  contents.map((content, at) => ({ block: 'pc.ram', page: at * 3, content }))
const fresh = Array.from({ length: 30 }, (_, at) => noise(PAGE, at + 1_000))
const bytesOf = (frames: readonly Uint8Array[]): number => frames.reduce((sum, { length }) => sum + length, 0)
/** What a last part costs that follows these. */
const costOf = (before: Buffer, last: Buffer): number =>
  bytesOf(encode(Buffer.concat([before, last]), [before.length])) - bytesOf(encode(before))

const costs: [what: string, earlier: Page[], pages: Page[], bytesMax: number][] = [
  ['pages of zeros', [], pagesOf(Array.from({ length: 5_000 }, () => undefined)), 200],
  [
    'blocks of an image',
    [],
    pagesOf(Array.from({ length: 60 }, (_, at) => IMAGE.subarray((59 - at) * PAGE, (60 - at) * PAGE))),
    400,
  ],
  ['pages that were sent before', pagesOf(fresh), pagesOf(fresh), 300],
  [
    'pages in which a word has changed',
    pagesOf(fresh),
    pagesOf(fresh.map((page, at) => Buffer.from(page).fill(at, 99 * at, 99 * at + 4))),
    600,
  ],
]
for (const [what, earlier, pages, bytesMax] of costs)
  test(`cost little: ${what}`, (t) => {
    const before = Buffer.concat([head(), part(earlier), section(2, 5, noise(100, 3))])
    const bytes = costOf(before, part(pages, true))
    t.true(bytes < bytesMax, `${bytes} bytes`)
  })

const REFUSED = { message: /guest memory/ }

const frames = encode(
  Buffer.concat([head(), part(pagesOf([...fresh, IMAGE.subarray(0, PAGE)])), part(pagesOf(fresh), true)]),
  [99_999],
)
const undamaged = decode(frames)

testProp(
  'a damaged frame changes no page',
  [fc.nat(frames.length - 1), fc.nat(), fc.integer({ min: 1, max: 255 })],
  (t, number, at, change) => {
    const damaged = frames.map((frame) => Buffer.from(frame))
    const frame = damaged[number] as Buffer
    frame[at % frame.length] = (frame[at % frame.length] as number) ^ change
    // Some bits mean nothing to zstd.
    let result = undamaged
    try {
      result = decode(damaged)
    } catch (error) {
      t.regex(String(error), REFUSED.message)
    }
    t.deepEqual(result, undamaged)
  },
  { seed: 1, numRuns: 300 },
)

test('a missing frame, another order, and frames after the last are refused', (t) => {
  t.true(frames.length === 2)
  for (const order of [[1], [1, 0], [0, 0], [0, 1, 1]])
    t.throws(() => decode(order.map((at) => frames[at] as Uint8Array)), REFUSED)
  t.false(decode(frames.slice(0, 1)).isComplete)
})

test('a block that differs at the destination is refused', (t) => {
  const decoder = new MemoryDecoder(
    (references) => Buffer.alloc(references.length * PAGE),
    new Versions(VERSION_BYTES),
  )
  t.throws(() => frames.map((frame) => decoder.decode(frame)), REFUSED)
})
