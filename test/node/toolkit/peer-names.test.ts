/** Peers of the same name in two sites: people read the site with it, and the fields of JSON keep the plain name. */
import test from 'ava'
import type { EventView, GroupView, HealthView } from '../../../node/rpc/views.ts'
import { eventText } from '../../../node/cli/columns/events.ts'
import { type Output, render } from '../../../node/cli/output/formats.ts'
import { envelope, errorEnvelope } from '../../../node/endpoints/control/envelope.ts'
import { Mesh } from '../mesh.ts'
import { refusalOf } from '../../refusals.ts'

const OUTPUT: Output = { format: 'table', header: false, colour: false, columns: 'leader', nowMs: 0 }

test('a name that two sites have is shown with its site', async (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-2')
  t.is(mesh.value<GroupView[]>('aa-1', 'raft.list', {})[0]?.withSite, undefined)
  // The simulator names peers after their sites.
  const { state } = mesh.context('aa-1').agreement.mesh
  const renamed = Object.values(state.peers).map((peer) => [
    peer.id,
    { ...peer, name: `node${peer.name.at(-1)}` },
  ])
  state.peers = Object.fromEntries(renamed) as typeof state.peers

  const [group] = mesh.value<GroupView[]>('aa-1', 'raft.list', {})
  t.like(group, { leader: 'node1', withSite: { leader: 'aa/node1' } })
  const shown = (format: Output['format']): Promise<string> =>
    render(envelope('group', [group], ''), { ...OUTPUT, format })
  t.deepEqual([(await shown('table')).trim(), (await shown('csv')).trim()], ['aa/node1', 'node1'])
  const members = mesh.value<HealthView[]>('aa-1', 'raft.health', { group: 'mesh' })
  t.is(new Set(members.map(({ withSite }) => withSite?.['peer'])).size, members.length)

  mesh.host('aa-2').kill()
  mesh.run(1_000)
  const refusals: [method: string, params: object][] = [
    ['vm.pause', { name: 'web' }],
    ['vm.stop', { name: 'web', kill: false }],
    ['peer.remove', { name: 'node2', force: false, dryRun: true }],
  ]
  for (const [method, params] of refusals) {
    const outcome = mesh.answer('aa-1', method, params)
    t.regex(refusalOf(outcome), /aa\/node2 /, method)
  }
})

test('events say that a VM has arrived, and which peer has seen what happened elsewhere', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'bb-1')
  mesh.host('aa-2').cutPower()
  mesh.run(60_000)
  const events = (code: string): EventView[] =>
    mesh
      .value<EventView[]>('bb-1', 'events', { limit: 500, level: 'info', peer: 'bb-1' })
      .filter((event) => event.code === code)
  t.deepEqual(
    events('vm-arrived').map((event) => eventText(event)),
    ['web has arrived from another host'],
  )
  t.like(events('peer-lost'), [{ site: 'bb', peer: 'bb-1', place: 'aa/aa-2' }])
  t.deepEqual(
    events('peer-lost').map((event) => eventText(event)),
    ['aa/aa-2 does not answer, as seen by bb/bb-1'],
  )
})

test('a drain says which VMs a peer holds, and does not succeed in a site that cannot be asked', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'bb-2')
  t.like(mesh.value('aa-1', 'peer.drain', { name: 'bb-2', undo: false, dryRun: true }), { holds: ['web'] })
  mesh.cluster.network.cutSite('bb')
  mesh.run(40_000)
  t.like(mesh.answer('aa-1', 'peer.drain', { name: 'bb-2', undo: false, dryRun: false }), {
    failure: { code: 'VOTES_HELD', groups: ['site/bb'] },
  })
})

test('a failure names its peer, although the log of the mesh was dropped during the request', (t) => {
  const mesh = new Mesh()
  const web = mesh.running('web', 'bb-1')
  mesh.run(5_000)
  mesh.host('bb-1').cutPower()
  const { agreement, rpc } = mesh.context('aa-1')
  let message = ''
  rpc.callLocal('vm.pause', { name: web }, (outcome) => {
    if (!outcome.ok) message = errorEnvelope(outcome.failure, '').message
  })
  mesh.run(100)
  const empty = { ...agreement.mesh.state, mesh: '', peers: {}, sites: {} }
  Object.defineProperty(agreement.mesh, 'state', { value: empty })
  mesh.run(30_000)
  t.regex(message, /^bb-1 /)
})
