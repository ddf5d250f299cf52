/** What whole peers show of their site's traffic. */
import test from 'ava'
import { scrape } from '../../node/features/monitoring/metric-values.ts'
import type { StatusView } from '../../node/rpc/views.ts'
import { Mesh } from '../node/mesh.ts'

/** The image's 24 chunks of noise. */
const DISK_BYTES = 24 * 4_096

test('moves and replicas count as such at both sites, also while a host is down', (t) => {
  const mesh = new Mesh([
    { name: 'aa', peers: 1 },
    { name: 'bb', peers: 2 },
    { name: 'cc', peers: 1 },
  ])
  const bytes = (host: string, purpose: string): number =>
    mesh.value<StatusView>(host, 'status', {}).traffic?.bytes[purpose] ?? 0
  mesh.running('web', 'aa-1')
  mesh.movesTo('aa-1', 'web', 'bb-2')
  mesh.running('db', 'aa-1')
  mesh.value('aa-1', 'vm.set', { name: 'db', changes: { protect: { replicas: ['cc'], rpo: '15s' } } })
  mesh.run(30_000)
  t.true(bytes('aa-1', 'moves') > DISK_BYTES)
  t.true(bytes('cc-1', 'replicas') > DISK_BYTES)
  t.true(bytes('aa-1', 'replicas') + bytes('bb-1', 'replicas') > DISK_BYTES)
  t.true(bytes('aa-1', 'images') < DISK_BYTES / 2)
  mesh.host('bb-2').kill()
  mesh.host('bb-1').kill()
  mesh.host('bb-1').start()
  t.true(bytes('bb-1', 'moves') > DISK_BYTES)

  const { links } = mesh.cluster.network
  const before = links.exchangedBySite('aa')
  t.is(mesh.ask('aa-1', 'status', {}).length, 1)
  scrape(mesh.context('aa-1'), () => {})
  t.deepEqual(links.exchangedBySite('aa'), before)
})
