import { hash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { baseReader, closestBase } from '../../../migration/live/base-blocks.ts'
import { ImageBlocks } from '../../../migration/live/image-blocks.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { BLOCK_BYTES } from '../../../storage/images/fingerprint.ts'
import { buildManifest, type Manifest } from '../../../storage/images/manifest.ts'
import { noise } from '../../noise.ts'
import { folderOf } from '../../storage/folder.ts'

const CHUNK = 256 * 1024
const BLOCKS = CHUNK / BLOCK_BYTES

/** Each letter stands for the content of a chunk. */
function diskOf(letters: string) {
  const chunks = letters.split('').map((letter) => noise(CHUNK, letter))
  const hashes = Buffer.concat(chunks.map((chunk) => hash('sha256', chunk, 'buffer')))
  return {
    chunks,
    content: Buffer.concat(chunks),
    manifest: buildManifest(chunks.length * CHUNK, CHUNK, hashes),
  }
}

const far = diskOf('axyd')
const near = diskOf('abxd')
const used = diskOf('abcde')
const manifests = {
  get(image: string, done: Done<Manifest>) {
    const found = [far, near].find(({ manifest }) => manifest.image === image)
    done(found ? ok(found.manifest) : failed({ code: 'NOT_FOUND', what: 'image', name: image }))
  },
}

test('the closest base is chosen, and one without a manifest is passed over', async (t) => {
  const bases = [
    { image: 'lost', path: 'lost' },
    { image: near.manifest.image, path: 'near' },
    { image: far.manifest.image, path: 'far' },
  ]
  for (const order of [bases, bases.toReversed()])
    t.deepEqual(await closestBase(manifests, order, used.manifest), { path: 'near', different: [2, 4] })
  t.is(await closestBase(manifests, bases.slice(0, 1), used.manifest), undefined)
})

for (const [state, asked] of [
  ['written', [2, 4]],
  ['missing', [0, 1, 2, 3, 4]],
] as const)
  test(`with a base file that is ${state}, the chunk store is asked for chunks ${asked.join(', ')}`, async (t) => {
    const path = join(await folderOf(t), 'base.raw')
    if (state === 'written') writeFileSync(path, near.content)
    const base = await closestBase(manifests, [{ image: near.manifest.image, path }], used.manifest)
    const order = { images: [used.manifest], bases: [base], versionBytes: 0 }
    const read: number[] = []
    const blocks = new ImageBlocks(
      order.images,
      (places) =>
        places.map(({ index }) => {
          read.push(index)
          return used.chunks[index]
        }),
      baseReader(order),
    )
    const { content, missing } = blocks.read(
      Array.from({ length: 5 * BLOCKS }, (_, block) => ({ image: 0, block })),
    )
    t.true(used.content.equals(content))
    t.deepEqual(missing, [])
    t.deepEqual(read, [...asked])
  })
