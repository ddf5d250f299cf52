/** The health of a VM in a simulated mesh. */
import test from 'ava'
import { refusesEntry } from '../../../../../node/toolkit/closed-guests.ts'
import type { VmView } from '../../../../../node/rpc/views.ts'
import { long } from '../../../../tier.ts'
import { Mesh } from '../../../mesh.ts'

const CHECK = 'ready --password hunter2'
const HEALTH = { checks: [CHECK], interval: '1s', failures: 2, startPeriod: '3s', restarts: 1 }

function watched(sites: ConstructorParameters<typeof Mesh>[0]) {
  const mesh = new Mesh(sites)
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { health: HEALTH }, dryRun: false })
  const health = (): VmView['health'] => mesh.host('aa-1').node?.context.health.markOf(id)
  const pid = (): number | undefined => mesh.context('aa-1').vms.machineOf(id)?.pid
  const until = (state: string): number => mesh.until(state, () => health()?.state === state, 60_000)
  until('healthy')
  return { mesh, id, health, pid, until }
}

test('a VM is restarted up to its limit, which outlives the peer and ends with vm restart', (t) => {
  const { mesh, health, pid, until } = watched([{ name: 'aa', peers: 1 }])
  const first = pid()
  mesh.host('aa-1').failing.add(CHECK)
  until('given-up')
  const second = pid()
  t.not(second, first)
  const problems = mesh.problems('aa-1')
  t.like(problems, [{ kind: 'given-up-vm', next: ['godwit', 'vm', 'restart', 'aa/web', '--kill'] }])
  t.deepEqual(health(), { state: 'given-up', why: 'command 1: exit status 1', restarts: 1 })
  mesh.run(1_000)
  mesh.host('aa-1').kill()
  mesh.host('aa-1').start()
  mesh.run(10_000)
  t.like(health(), { state: 'given-up', restarts: 1 })
  t.is(pid(), second)
  mesh.value('aa-1', 'vm.restart', { name: 'web', kill: true })
  t.like(health(), { state: 'starting', restarts: 0 })
})

long('other sites see the health, and a host that is cut off restarts its VM', (t) => {
  const { mesh, pid, until } = watched([
    { name: 'aa', peers: 3 },
    { name: 'bb', peers: 1 },
  ])
  mesh.run(10_000)
  for (const at of ['aa-2', 'bb-1'])
    t.is(mesh.value<VmView[]>(at, 'vm.list', {})[0]?.health?.state, 'healthy', at)
  const { id } = mesh.host('aa-1').terms
  for (const { terms } of mesh.cluster.hosts) if (terms.id !== id) mesh.cluster.network.cut(id, terms.id)
  mesh.run(20_000)
  const first = pid()
  mesh.host('aa-1').failing.add(CHECK)
  until('starting')
  mesh.host('aa-1').failing.clear()
  until('healthy')
  t.not(pid(), first)
})

long('a VM is restarted neither while it is paused nor while it moves', (t) => {
  const { mesh, health, id, pid } = watched([
    { name: 'aa', peers: 1 },
    { name: 'bb', peers: 1 },
  ])
  const first = pid()
  mesh.value('aa-1', 'vm.pause', { name: 'web' })
  mesh.host('aa-1').failing.add(CHECK)
  mesh.run(30_000)
  t.is(health(), undefined)
  mesh.value('aa-1', 'vm.resume', { name: 'web' })
  const job = mesh.move('aa-1', 'web', 'bb-1', { bwlimit: 8_000 })
  mesh.run(6_000)
  t.is(mesh.job('aa-1', job)?.state, 'running')
  t.is(pid(), first)
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done', 300_000)
  mesh.until('it is healthy there', () => mesh.context('bb-1').health.markOf(id)?.state === 'healthy')
})

long('a closed host takes no checks from another site', (t) => {
  const mesh = new Mesh([1, 1])
  const open = mesh.context('aa-1')
  const closed = { ...open, config: { ...open.config, guestAccess: 'site' } } as const
  const refusal = (from: string, health: object | null): string | undefined =>
    refusesEntry(closed, {
      from: mesh.host(from).terms.id,
      isPassedOn: false,
      method: 'vm.set',
      params: { name: 'web', changes: { health } },
    })?.code
  t.is(refusal('bb-1', HEALTH), 'GUESTS_CLOSED')
  t.is(refusal('bb-1', null), undefined)
  t.is(refusal('aa-1', HEALTH), undefined)
})
