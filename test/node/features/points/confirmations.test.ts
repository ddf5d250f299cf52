/** A host that is asked again for data that it has once received looks at its store, and repairs what it has lost. */
import assert from 'node:assert/strict'
import test from 'ava'
import { must } from '../../../../protocols/outcome.ts'
import { PointMesh } from './support.ts'

type Answer = { readonly isStored?: boolean; readonly isDone?: boolean }

/** Repeats a request until the host confirms the data, and returns the ids of the chunks that the host has then. */
function confirmed(mesh: PointMesh, at: string, method: string, params: object): Set<string> {
  mesh.until(`${at} confirms`, () => {
    const { isDone, isStored } = mesh.value<Answer>(at, method, params)
    return (isDone ?? isStored) === true
  })
  return new Set(mesh.host(at).chunks.held())
}

/** Makes a host lose a chunk, as its store does when it reads a damaged one. */
function lose(mesh: PointMesh, at: string, id = ''): void {
  const { chunks } = mesh.host(at)
  chunks.damage(id)
  chunks.read(id, () => {})
  mesh.until('the chunk is lost', () => !chunks.held().has(id))
}

function withSnapshot() {
  const mesh = new PointMesh()
  const vm = mesh.running('web', 'aa-1')
  mesh.run(5_000)
  const before = mesh.host('aa-1').chunks.held()
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'monday' })
  const [written = ''] = mesh.host('aa-1').chunks.held().difference(before)
  const { point } = mesh.context('aa-1').points.holdings.of(vm)[0] ?? assert.fail('no snapshot')
  return { mesh, vm, point, written, from: mesh.host('aa-1').terms.id }
}

test('the holder of a replica repairs it before it confirms it again', (t) => {
  const { from, mesh, point, vm, written } = withSnapshot()
  const { snapshot: _, ...scheduled } = point
  const offer = { vm, host: from, point: scheduled, keep: '1d' }
  t.true(confirmed(mesh, 'bb-1', 'replica.offer', offer).has(written))
  lose(mesh, 'bb-1', written)
  t.true(confirmed(mesh, 'bb-1', 'replica.offer', offer).has(written))
})

test('the heir of a snapshot repairs it before it confirms it again', (t) => {
  const { from, mesh, point, written } = withSnapshot()
  mesh.context('aa-1').agreement.proposeMesh({ kind: 'peer-drain', peer: from, draining: true }, must)
  mesh.run(2_000)
  const offer = { from, what: { point, role: 'own' } }
  t.true(confirmed(mesh, 'aa-2', 'sleep.inherit', offer).has(written))
  lose(mesh, 'aa-2', written)
  t.true(confirmed(mesh, 'aa-2', 'sleep.inherit', offer).has(written))
})

test("a host repairs a fleet's image before it confirms its download again", (t) => {
  const { from, mesh, point, written } = withSnapshot()
  const order = { name: 'till', images: point.disks, holders: [from], isNext: false }
  t.true(confirmed(mesh, 'aa-2', 'fleet.fetch', order).has(written))
  lose(mesh, 'aa-2', written)
  t.true(confirmed(mesh, 'aa-2', 'fleet.fetch', order).has(written))
})
