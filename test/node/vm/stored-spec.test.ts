/** Specs written by other versions: missing keys get defaults, unsupported ones are preserved and listed. */
import test from 'ava'
import { z } from 'zod'
import { omitDefaults } from '../../../node/vm/defaults.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { storedSpec } from '../../../node/vm/spec/spec.ts'
import { specOf, unsupportedIn, writeSpec } from '../../../node/vm/spec/stored-spec.ts'

const written = {
  name: 'web',
  disks: [{ image: 'base' }],
  nics: [{ kind: 'bridge', bridge: 'br0' }],
  autostart: false,
}
const spec = vmSpec.parse(written)
const stored = (more: object): { spec: string } => ({ spec: JSON.stringify({ ...spec, ...more }) })

test('a spec reads back as it was written, and has every key of the first release', (t) => {
  t.deepEqual(JSON.parse(writeSpec(spec)), JSON.parse(JSON.stringify(spec)))
  t.deepEqual(specOf({ spec: writeSpec(spec) }), spec)
  t.deepEqual(unsupportedIn({ spec: writeSpec(spec) }), [])
})

test('a key that is missing from an older spec has its default', (t) => {
  const { dependsOn: _, firmware: __, ...older } = spec
  t.deepEqual(specOf({ spec: JSON.stringify(older) }), { ...spec, dependsOn: [], firmware: 'bios' })
  t.deepEqual(unsupportedIn({ spec: JSON.stringify(older) }), [])
})

const newer: [what: string, more: object, unsupported: string[]][] = [
  ['a key', { tape: true }, ['tape']],
  ['a value', { firmware: 'coreboot' }, ['firmware']],
  ['a key of a nic', { nics: [{ kind: 'user', queues: 7 }] }, ['nics.0.queues']],
  ['several of them', { tape: true, watchdog: 9, memoryMiB: 2 ** 40 }, ['memoryMiB', 'tape', 'watchdog']],
  ['a key of a disk', { disks: [{ image: 'base', cache: 'none' }] }, ['disks.0.cache']],
]
for (const [what, more, unsupported] of newer)
  test(`${what} of a newer version is listed and preserved`, (t) => {
    t.deepEqual([...unsupportedIn(stored(more))].toSorted(), unsupported)
    t.like(specOf(stored(more)), { ...spec, ...more } as never)
  })

test('a key that a newer version adds is written unless it has its default', (t) => {
  const next = storedSpec.extend({ tape: z.boolean().default(false) })
  const keys = new Set(Object.keys(spec))
  t.deepEqual(omitDefaults(next, { ...spec, tape: false }, keys), JSON.parse(JSON.stringify(spec)))
  t.like(omitDefaults(next, { ...spec, tape: true }, keys), { tape: true })
  t.deepEqual(omitDefaults(next, next.parse(written)), { ...written })
})
