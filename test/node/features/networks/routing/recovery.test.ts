/** Clients find a VM again after `site recover`: by its address, by its names and through its published ports. */
import test from 'ava'
import type { NetworkCheck } from '../../../../../node/rpc/operations/network-access.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { RoutedMesh, type Vm } from './support.ts'

const PROTECTED = { protect: { replicas: ['cc'], rpo: '15s' }, services: ['sql'] }

/** Cuts the power of site bb, and recovers its VM at site cc. */
function recover(mesh: RoutedMesh, vm: Vm): void {
  mesh.run(30_000)
  mesh.host('bb-1').cutPower()
  mesh.run(60_000)
  must(mesh.typed('cc-1', 'site.recover', { name: 'bb', to: 'cc', force: true }))
  mesh.until('the VM runs again', () => mesh.whereRuns(vm.id).includes('cc-1'))
  // The announcements of the lost host count for an hour, so this short wait proves that they need not expire.
  mesh.run(500)
}

test('a recovered VM keeps its address, its names and its published ports', (t) => {
  const mesh = new RoutedMesh()
  mesh.add('aa-1', 'client')
  const db = mesh.add('bb-1', 'db', PROTECTED)
  const published = { name: 'shop', protocol: 'tcp', targetPort: 5_432 }
  for (const host of ['aa-1', 'bb-1']) {
    must(mesh.typed('aa-1', 'network.publish', { ...published, target: 'db', port: 5_432, host }))
    must(mesh.typed('aa-1', 'network.publish', { ...published, target: 'sql', port: 5_433, host }))
  }
  recover(mesh, db)
  const check = (host: string): void => {
    t.is(mesh.walk(host, db).at(-1), 'cc-1')
    for (const name of ['db', 'db.bb', 'db.cc', 'sql', 'sql.bb', 'sql.cc'])
      t.deepEqual(mesh.answers(host, name), [db.address], `${name} at ${host}`)
  }
  const checkEntryHost = (host: string): void => {
    check(host)
    const { address = '', ports = [] } = mesh.plan(host)?.entry ?? {}
    t.deepEqual(
      ports.map(({ targets }) => targets),
      [[db.address], [db.address]],
    )
    // Replies go to the entry host's own address in the network, so they return through that host.
    t.is(mesh.plan('cc-1')?.routes[address], mesh.host(host).terms.id)
  }
  check('cc-1')
  checkEntryHost('aa-1')
  const asked = { from: 'client', to: 'db.bb.internal', protocol: 'icmp' }
  t.is(must(mesh.typed<NetworkCheck>('aa-1', 'network.check', asked)).droppedBy, null)

  mesh.host('bb-1').start()
  mesh.run(30_000)
  for (const host of ['aa-1', 'bb-1']) checkEntryHost(host)
  const successor = mesh.add('bb-1', 'db')
  t.not(successor.address, db.address)
  t.deepEqual(mesh.answers('aa-1', 'db.bb'), [successor.address])
})

test('a recovered VM whose name is taken at the new site keeps the name that it had at the lost site', (t) => {
  const mesh = new RoutedMesh()
  mesh.add('aa-1', 'client')
  const other = mesh.add('cc-1', 'db')
  const db = mesh.add('bb-1', 'db', PROTECTED)
  const published = { name: 'shop', target: 'bb/db', protocol: 'tcp', port: 5_432, targetPort: 5_432 }
  must(mesh.typed('aa-1', 'network.publish', published))
  recover(mesh, db)
  for (const host of ['aa-1', 'cc-1'])
    t.deepEqual(
      ['db.bb', 'db-bb', 'db.cc'].map((name) => mesh.answers(host, name)),
      [[db.address], [db.address], [other.address]],
    )
  t.deepEqual(mesh.answers('cc-1', 'db'), [other.address])
  // The short name stays ambiguous at a third site, and does not pass to the other VM.
  t.is(mesh.answers('aa-1', 'db'), undefined)
  t.deepEqual(mesh.plan('aa-1')?.entry?.ports[0]?.targets, [db.address])

  must(mesh.typed('cc-1', 'vm.delete', { name: 'db' }))
  mesh.until('the short name is unique', () => mesh.answers('aa-1', 'db')?.[0] === db.address)
  t.deepEqual(mesh.answers('cc-1', 'db'), [db.address])

  mesh.movesTo('cc-1', db.id, 'aa-1')
  mesh.until('an ordinary move has ended the old name', () => mesh.answers('aa-1', 'db.bb') === undefined)
})
