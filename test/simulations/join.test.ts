/** Joins whose answer is lost after the mesh has committed the admission. Each attempt has a new token. */
import test from 'ava'
import { specNamed } from '../../simulator/operators.ts'
import { Mesh } from '../node/mesh.ts'

test('a removed host whose answer is lost joins at its next attempt', (t) => {
  const mesh = new Mesh([{ name: 'aa', peers: 3 }])
  const { cluster } = mesh
  const issuer = mesh.host('aa-2')
  const host = mesh.host('aa-3')
  const state = (): ReturnType<typeof mesh.context>['agreement']['mesh']['state'] =>
    mesh.context('aa-1').agreement.mesh.state
  host.stop(() => {})
  mesh.run(30_000)
  mesh.value('aa-1', 'peer.remove', { name: 'aa-3', force: true })
  mesh.run(5_000)

  let isUp = false
  cluster.join(host, issuer, () => (isUp = true))
  const isAdmitted = (): boolean => state().peers[host.terms.id] !== undefined
  // The leader has the admission, and the issuer does not know it yet.
  for (let step = 0; step < 100_000 && !isAdmitted(); step++) mesh.run(0.01)
  cluster.network.cut(issuer.terms.id, host.terms.id)
  mesh.run(15_000)
  t.true(isAdmitted())
  t.false(isUp)

  cluster.network.healPair(issuer.terms.id, host.terms.id)
  mesh.until('it has joined', () => isUp, 60_000)
  t.is(Object.values(state().tokens).filter(({ usedBy }) => usedBy === host.terms.id).length, 3)
  t.like(mesh.answer('aa-3', 'vm.create', { spec: specNamed('web'), start: false, dryRun: false }), {
    ok: true,
  })
})
