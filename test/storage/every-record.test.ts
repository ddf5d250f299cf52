/**
 * Stores every kind of record with all its optional fields. The kinds are the codecs of all files that use the key space, and their
 * values are drawn from their shapes, so a new kind or field takes part without a change here.
 */
import { globSync, readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import test from 'ava'
import { fc, testProp } from '../properties.ts'

const ROOT = new URL('../../', import.meta.url)
const SPIES = new URL('shape-spies.ts', import.meta.url).href

registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context)
    const isSpied = /\/protocols\/(shape|codec)\.ts$/.test(found.url) && context.parentURL !== SPIES
    return isSpied ? { ...found, url: SPIES } : found
  },
})

const { CODECS, isRecord, valuesOf } = await import('./shape-spies.ts')
const { Seal } = await import('../../storage/seal.ts')
const files = globSync('{storage,migration,node}/**/*.ts', { cwd: ROOT })
  .map((path) => new URL(path, ROOT))
  .filter((url) => {
    const source = readFileSync(url, 'utf8')
    return /\bcodec\(/.test(source) && /keyspace\.ts'|records\.ts$/.test(source + url.href)
  })
for (const { href } of files) await import(href)
const kinds = CODECS.filter(({ caller }) => files.some(({ href }) => caller.includes(href)))

test('finds the records of each file that has some', (t) => {
  t.true(kinds.some(({ codec }) => codec.name === 'grant'))
  for (const { href } of files)
    t.true(
      kinds.some(({ caller }) => caller.includes(href)),
      href,
    )
})

for (const { codec, shape } of kinds)
  testProp(
    `${codec.name}: is read as it was stored, with all optional fields`,
    [fc.noShrink(valuesOf(shape))],
    (t, value) => {
      // A record gets a checksum in a sealed part of the key space. Lists and dictionaries cannot have one, and are stored outside.
      const key = isRecord(shape) ? 'grant/any' : 'cards/any'
      const { ops } = new Seal([]).cover([{ kind: 'put', key, value: codec.encode(value) }])
      const reopened = new Seal(ops.flatMap((op) => (op.kind === 'put' ? [[op.key, op.value] as const] : [])))
      t.deepEqual(reopened.damage, [])
      const [, stored = new Uint8Array()] = reopened.pairs.find(([at]) => at === key) ?? []
      t.deepEqual(codec.decode(stored), shape(value, codec.name))
    },
    { numRuns: 20 },
  )
