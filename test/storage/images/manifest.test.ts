import { readFileSync } from 'node:fs'
import { hash } from 'node:crypto'
import test from 'ava'
import {
  buildManifest,
  chunkAt,
  chunkCount,
  chunkLength,
  type Manifest,
  partsOf,
  verifyManifest,
} from '../../../storage/images/manifest.ts'
import { decodeGroup, encodeGroup } from '../../../storage/images/manifest-form.ts'
import { groupChunks } from '../../../storage/images/merkle.ts'
import { fc, testProp } from '../../properties.ts'

const KIB = 1024

/** Recognisable hashes: chunk i has the SHA-256 of `i`, or zeros where `content` is false. */
function hashesOf(content: readonly boolean[]): Uint8Array {
  return Buffer.concat(
    content.map((some, i) => (some ? hash('sha256', String(i), 'buffer') : Buffer.alloc(32))),
  )
}

const example = buildManifest(
  (600 * 4 - 1) * KIB,
  4 * KIB,
  hashesOf(Array.from({ length: 600 }, (_, i) => i % 7 < 3 && i < 500)),
)

const decodeExample = (bytes: Buffer): Manifest =>
  buildManifest(example.bytes, example.chunkBytes, decodeGroup(bytes, chunkCount(example)))

/** The runs of the example's only group follow a head of 16 bytes in this file. */
const golden = readFileSync(new URL('../../fixtures/manifests/v1.hex', import.meta.url), 'utf8')
  .trim()
  .slice(32)

test('the encoding of a group is stable', (t) => {
  t.is(Buffer.concat([...encodeGroup(example, 0).pieces]).toString('hex'), golden)
  t.deepEqual(decodeExample(Buffer.from(golden, 'hex')), example)
  t.is(example.image, 'faeebb795482a4d5ed924c8cc8c6aebe30380a5d0a29a7277fd67b807ed729b4')
})

testProp(
  'a manifest comes back as it was',
  [
    fc.array(fc.boolean(), { minLength: 1, maxLength: 700 }),
    fc.integer({ min: 0, max: 4 * KIB - 1 }),
    fc.integer({ min: 12, max: 22 }),
  ],
  (t, content, short, chunkBits) => {
    const manifest = buildManifest(content.length * 2 ** chunkBits - short, 2 ** chunkBits, hashesOf(content))
    const group = encodeGroup(manifest, 0)
    const runs = Buffer.concat([...group.pieces])
    t.is(runs.length, group.total)
    t.deepEqual(decodeGroup(runs, groupChunks(manifest, 0)), Buffer.concat([...partsOf(manifest)]))
    t.is(verifyManifest(manifest), undefined)
    t.is(chunkCount(manifest), content.length)
    t.is(chunkLength(manifest, content.length - 1), 2 ** chunkBits - short)
    t.deepEqual(
      content.map((_, i) => chunkAt(manifest, i) !== undefined),
      content,
    )
  },
  { numRuns: 60 },
)

testProp(
  'decode refuses any damage, and nothing but IMAGE_INVALID comes out',
  [fc.integer({ min: 0, max: golden.length / 2 - 1 }), fc.integer({ min: 1, max: 255 })],
  (t, at, flip) => {
    const bytes = Buffer.from(golden, 'hex')
    bytes.writeUInt8(bytes.readUInt8(at) ^ flip, at)
    try {
      t.not(decodeExample(bytes).image, example.image)
    } catch (error) {
      t.like(error, { failure: { code: 'IMAGE_INVALID' } })
    }
  },
  { numRuns: 300 },
)

const malformed: [what: string, hex: string][] = [
  ['nothing', ''],
  ['half of it', golden.slice(0, golden.length / 2)],
  ['a byte more', `${golden}00`],
  ['an empty run, for ever', '00'.repeat(8)],
  ['zeros past its end', 'ffffffff00000000'],
  ['zeros spelt out', `0000000000000258${'00'.repeat(600 * 32)}`],
]

for (const [what, hex] of malformed) {
  test(`decode refuses ${what}`, (t) => {
    const error = t.throws(() => decodeExample(Buffer.from(hex, 'hex')), { name: 'GodwitError' })
    t.like(error, { failure: { code: 'IMAGE_INVALID' } })
  })
}

test('the name commits to size, chunk size and every hash', (t) => {
  const { bytes, chunkBytes } = example
  const other = Buffer.concat([...partsOf(example)])
  other[599 * 32] = 1
  const { hashes } = buildManifest(bytes, chunkBytes, other)
  t.is(verifyManifest({ ...example, bytes: bytes - 1 }), 'its Merkle root is another')
  t.is(verifyManifest({ ...example, hashes }), 'its Merkle root is another')
  t.is(verifyManifest({ ...example, chunkBytes: chunkBytes * 2 }), 'it has not one hash a chunk')
  const one = Buffer.alloc(32, 1)
  t.not(buildManifest(8 * KIB, 8 * KIB, one).image, buildManifest(8 * KIB, 16 * KIB, one).image)
})
