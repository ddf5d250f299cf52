import { createHash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { PieceHashes } from '../../../migration/gateway/piece-hashes.ts'
import { pieceBytesFor } from '../../../migration/torrent/metainfo.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { content, open } from './support.ts'

// Holes, a hole at the end, and a last piece that is short.
const raw = Buffer.concat([content(5_000_192, 3), Buffer.alloc(700_416)])

test('an import computes the same piece hashes as the finished image has', async (t) => {
  const { folder, gateway, image } = await open(t)
  const path = join(folder, 'disk.raw')
  await writeFile(path, raw)
  const manifest = await image(path)
  const expected = Buffer.concat(
    Array.from({ length: Math.ceil(raw.length / CHUNK_BYTES) }, (_, i) =>
      createHash('sha1')
        .update(raw.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES))
        .digest(),
    ),
  )
  const published = join(folder, 'gateway', 'published')
  const held = await PieceHashes.open(published, (image) => image === manifest.image)
  t.is(pieceBytesFor(raw.length), CHUNK_BYTES)
  t.true(expected.equals((await held.of(manifest, CHUNK_BYTES)) ?? Buffer.alloc(0)))

  // Hashing the stored chunks gives the same result.
  const none = await PieceHashes.open(published, () => false)
  t.is(await none.of(manifest, CHUNK_BYTES), undefined)
  const made = await toPromise<Uint8Array>((done) => gateway.hash(manifest, CHUNK_BYTES, () => {}, done))
  t.true(expected.equals(made))

  // This cancel comes before the thread has started.
  const cancelled = await new Promise((done) => gateway.hash(manifest, CHUNK_BYTES, () => {}, done).cancel())
  t.like(cancelled, { failure: { code: 'CANCELLED' } })
})
