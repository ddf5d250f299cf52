/** What a metered site leaves to others. Site aa is metered, has founded the mesh, and has the image. */
import test from 'ava'
import type { SiteView } from '../../../../node/rpc/views.ts'
import { membersOf } from '../../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { PointMesh } from '../../features/points/support.ts'

const mesh = new PointMesh([
  { name: 'aa', peers: 2, metered: true },
  { name: 'bb', peers: 1 },
  { name: 'cc', peers: 1 },
])
mesh.run(60_000)
const idOf = (name: string): string => mesh.host(name).terms.id

test.serial('it is shown, is no member of the group of the mesh, and keeps no log of others', (t) => {
  t.deepEqual(
    mesh.value<SiteView[]>('cc-1', 'site.list', {}).map(({ metered }) => metered),
    [true, undefined, undefined],
  )
  t.like(mesh.value('aa-2', 'status', {}), { metered: true })
  const { agreement } = mesh.context('bb-1')
  const others = ['bb-1', 'cc-1'].map(idOf)
  t.deepEqual(membersOf(agreement.mesh.status().configuration).map(peerOf).toSorted(), others)
  t.deepEqual(agreement.site.state.copies, [idOf('cc-1')])
  t.deepEqual(mesh.context('aa-1').agreement.site.state.copies, others)
})

test.serial('it serves other sites only what they get nowhere else, and its own site as always', (t) => {
  const { image = '' } = mesh.context('aa-1').agreement.site.state.images['base'] ?? {}
  const bytesFrom = (at: string): Map<string, number> => {
    const bytes = new Map<string, number>()
    mesh.context(at).download(
      image,
      { sources: [idOf('aa-1')] },
      {
        onProgress: () => {},
        done: (outcome) => {
          for (const { peer, wireBytes } of outcome.ok ? outcome.value.report.links : [])
            bytes.set(peer, wireBytes)
        },
      },
    )
    mesh.until(`${at} has the image`, () => bytes.size > 0)
    return bytes
  }
  t.true(bytesFrom('bb-1').has(idOf('aa-1')))
  t.deepEqual([...bytesFrom('cc-1').keys()], [idOf('bb-1')])
  t.true(bytesFrom('aa-2').has(idOf('aa-1')))
})
