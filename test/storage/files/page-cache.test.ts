import test from 'ava'
import { PageCache } from '../../../storage/files/manifests/page-cache.ts'

test('pages that were read once are freed, and one in use stays', (t) => {
  let nowMs = 0
  const cache = new PageCache(() => nowMs)
  const keys = Array.from({ length: 3_000 }, (_, key) => key)
  for (const key of keys) {
    // A transfer fills the cache, and then a point is made every 10 s.
    if (key >= 2_000) nowMs += 10_000
    cache.fill(key, 4, (into) => into.writeUInt32BE(key))
    cache.get(2_000)
  }
  const kept = keys.filter((key) => cache.get(key) !== undefined)
  t.true(kept.length <= 13 && kept.includes(2_000), kept.join())
  t.deepEqual(
    kept.map((key) => cache.get(key)?.readUInt32BE()),
    kept,
  )
})
