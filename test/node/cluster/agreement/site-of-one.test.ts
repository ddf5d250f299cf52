import test from 'ava'
import { votersOf } from '../../../../protocols/raft/configuration.ts'
import { Mesh } from '../../mesh.ts'

test('the only peer of a site leads it again, after its group was recovered on a holder of its log', (t) => {
  const mesh = new Mesh([1, 1, 1], 1)
  mesh.running('web', 'bb-1')
  mesh.run(120_000)
  const holder = mesh.host('aa-1')
  const lost = mesh.host('bb-1')
  lost.kill()
  holder.kill()
  holder.recover('site/bb', () => holder.start())
  mesh.run(10_000)
  lost.start()
  const site = () => lost.node?.context.agreement.site
  mesh.until('it leads', () => (site()?.generation ?? 0) > 0 && site()?.role === 'leader', 180_000)
  t.true(votersOf(mesh.context('bb-1').agreement.site.status().configuration).includes(site()?.member ?? ''))
})
