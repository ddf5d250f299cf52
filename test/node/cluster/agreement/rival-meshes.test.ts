/**
 * The mesh's group is recovered on two sides of a cut. Neither of the two logs has a member that the other one knows: both led on after
 * the cut was over, for as long as anybody looked.
 */
import test from 'ava'
import { votersOf } from '../../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { Mesh } from '../../mesh.ts'
import type { Context } from '../../../../node/features/context.ts'

test('two recoveries of the mesh become one mesh when they are connected again', (t) => {
  const mesh = new Mesh([3, 2], 3)
  const names = mesh.cluster.hosts.map(({ terms }) => terms.name)
  mesh.cluster.network.cutSite('bb')
  for (const name of ['aa-1', 'bb-1']) {
    mesh.host(name).kill()
    mesh.host(name).recover('mesh', () => mesh.host(name).start())
  }
  const generations = (): Set<number> =>
    new Set(names.map((name) => mesh.host(name).node?.context.agreement.mesh.generation ?? 0))
  mesh.until('both sides are recovered', () => !generations().has(0), 90_000)
  t.is(generations().size, 2)
  const newest = Math.max(...generations())
  mesh.cluster.network.heal()
  mesh.until('all are of one generation', () => generations().size === 1, 120_000)
  t.deepEqual([...generations()], [newest])
})

test('a side that was not recovered learns of the new generation, though they share no voter', (t) => {
  const sites = ['aa', 'bb'].map((name) => ({ name, peers: 3 }))
  const mesh = new Mesh(sites, 3)
  const [aa, bb] = ['aa', 'bb'].map((site) => [1, 2, 3].map((n) => `${site}-${n}`)) as [string[], string[]]
  const agreed = (name: string): Context['agreement']['mesh'] => mesh.context(name).agreement.mesh
  const voters = (name: string): Set<string> =>
    new Set(votersOf(agreed(name).status().configuration).map((each) => peerOf(each)))
  mesh.cluster.network.cutSite('bb')
  mesh.host('bb-1').kill()
  mesh.host('bb-1').recover('mesh', () => mesh.host('bb-1').start())
  const own = (names: string[]): boolean =>
    names.every((name) => voters(names[0] as string).has(mesh.host(name).terms.id))
  mesh.until('each side votes alone', () => agreed('bb-2').generation > 0 && own(aa) && own(bb), 180_000)
  const { generation } = agreed('bb-1')
  mesh.cluster.network.heal()
  mesh.until(
    'all are of one generation',
    () => aa.every((name) => agreed(name).generation === generation),
    30_000,
  )
  t.pass()
})
