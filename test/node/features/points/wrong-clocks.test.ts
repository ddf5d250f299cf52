/** Kept copies and replicas of simulated hosts whose clocks are wrong for a while. */
import test from 'ava'
import { PointMesh } from './support.ts'

const SITES = [
  { name: 'aa', peers: 1 },
  { name: 'bb', peers: 1 },
]

for (const [first, second] of [
  [2041, 2027],
  [2027, 1970],
] as const)
  test(`a kept copy of ${second} replaces the earlier copy of ${first}`, (t) => {
    const mesh = new PointMesh(SITES)
    const host = mesh.host('aa-1')
    const names = (): string[] => host.disks.keptCopies().map(({ name }) => name)
    mesh.running('web', 'aa-1')
    // The host gets to its kept copies only after the VM has left twice.
    const { kept } = mesh.context('aa-1').points
    Object.assign(kept, { advance: () => ({ restMs: 1_000 }) })
    host.setDate(Date.UTC(first, 1))
    mesh.movesTo('aa-1', 'web', 'bb-1')
    mesh.movesTo('bb-1', 'web', 'aa-1')
    const [earlier] = names()
    host.setDate(Date.UTC(second, 1))
    mesh.movesTo('aa-1', 'web', 'bb-1')
    mesh.until('the host has two copies', () => names().length === 2)
    Reflect.deleteProperty(kept, 'advance')
    mesh.until('one copy is deleted', () => names().length === 1)
    t.not(names()[0], earlier)
  })

for (const { years, left } of [
  { years: [2026, 1970, 2041, 2027], left: [1970, 2041, 2027] },
  { years: [2041, 1970, 2026, 2027], left: [2027] },
  { years: [1970, 1971], left: [1970, 1971] },
])
  test(`of replicas dated ${years.join()}, deleting those before 2027 leaves ${left.join()}`, (t) => {
    const mesh = new PointMesh(SITES)
    const id = mesh.running('web', 'aa-1')
    const held = (): number[] => [
      ...new Set(
        mesh
          .context('bb-1')
          .points.holdings.of(id)
          .map(({ point }) => new Date(point.atMs).getUTCFullYear()),
      ),
    ]
    const protect = { replicas: ['bb'], rpo: '15s', every: '5s' }
    for (const year of years) {
      mesh.host('aa-1').setDate(Date.UTC(year, 0, 2))
      mesh.typed('aa-1', 'vm.set', { name: 'web', changes: { protect } })
      mesh.until(`a replica of ${year} arrives`, () => held().includes(year))
    }
    mesh.typed('bb-1', 'replica.delete', { name: 'aa/web', beforeMs: Date.UTC(2027, 0) })
    t.deepEqual(held(), left)
  })

test('of two hosts whose clocks disagree, only the earlier one dates a token', (t) => {
  const mesh = new PointMesh(SITES)
  const create = (at: string) => mesh.answer(at, 'token.create-viewer', { expiryMs: 20_000 })
  mesh.host('bb-1').setDate(Date.UTC(2041, 0))
  mesh.run(60_000)
  t.like(create('bb-1'), { failure: { code: 'USAGE' } })
  t.true(create('aa-1').ok)
})
