import test from 'ava'
import { failed, type Outcome } from '../../../../protocols/outcome.ts'
import { key } from '../../../../storage/keyspace.ts'
import { grant, type Grant } from '../../../../storage/records.ts'
import { Mesh } from '../../mesh.ts'

function site() {
  const mesh = new Mesh([3])
  const id = mesh.running('web', 'aa-2')
  const host = mesh.host('aa-2')
  const ended = (method: string, params: object) => {
    const { job } = mesh.value<{ job: string }>('aa-2', method, { name: 'web', ...params })
    mesh.until(`${method} ends`, () => mesh.job('aa-2', job)?.state !== 'running', 60_000)
    return mesh.job('aa-2', job)
  }
  /** Restarts the peer, and returns the number of records that it finds. */
  const restart = (): number => {
    host.kill()
    const { length } = host.store.recovered(key('work'))
    host.start()
    mesh.run(15_000)
    return length
  }
  return { mesh, id, host, ended, restart }
}

test('a requested shutdown is remembered across a restart of the peer, however long the guest takes', (t) => {
  const { host, id, mesh, restart } = site()
  host.hypervisor.hangGuest(id)
  mesh.ask('aa-2', 'vm.restart', { name: 'web', kill: false })
  mesh.run(1_000)
  t.is(restart(), 1)
  mesh.run(120_000)
  host.hypervisor.shutDownGuest(id)
  mesh.run(10_000)
  t.true(mesh.context('aa-2').vms.runs(id))
  t.is(restart(), 0)
  host.hypervisor.shutDownGuest(id)
  mesh.run(10_000)
  t.is(mesh.vm('aa-2', id)?.wanted, 'stopped', "the guest's own shutdown counts right after a restart")
})

test('on a full disk neither a restore nor a restart begins, but the host still shuts its guests down', (t) => {
  const { ended, host, id, mesh } = site()
  const { vms } = mesh.context('aa-2')
  ended('vm.snapshot', { snapshot: 'one' })
  const pid = vms.machineOf(id)?.pid
  host.store.full = true
  t.is(ended('vm.restore', { point: 'one', memory: false })?.code, 'DISK_FULL')
  t.like(mesh.answer('aa-2', 'vm.restart', { name: 'web', kill: false }), { failure: { code: 'DISK_FULL' } })
  mesh.run(20_000)
  t.like(vms.machineOf(id), { pid, state: 'running' })
  t.deepEqual(vms.pendingWork.released(), [])
  t.is(mesh.vm('aa-1', id)?.origin, undefined)
  vms.power.shutDownHost({ limitMs: 20_000, kill: false }, () => {})
  mesh.run(20_000)
  t.false(vms.hasGuest(id))
})

for (const [seconds, wanted] of [
  [15, 'running'],
  [90, 'stopped'],
] as const)
  test(`a guest that shuts down ${seconds} s after an upgrade from a release without records is ${wanted}`, (t) => {
    const { host, id, mesh } = site()
    const { ports, vms } = mesh.context('aa-2')
    mesh.run(5_000)
    const { version: _, ...older } = vms.grantOf(id) as Grant
    ports.store.write([{ kind: 'put', key: key('grant', id), value: grant.encode(older) }], true, () => {})
    mesh.run(1_000)
    host.kill()
    host.start()
    mesh.run(seconds * 1_000)
    host.hypervisor.shutDownGuest(id)
    mesh.run(10_000)
    t.is(mesh.vm('aa-2', id)?.wanted, wanted)
    t.is(mesh.context('aa-2').vms.runs(id), wanted === 'running')
  })

test('a restore with an unknown outcome is withdrawn after a restart, and one that succeeds leaves nothing', (t) => {
  const { ended, mesh, restart } = site()
  ended('vm.snapshot', { snapshot: 'one' })
  t.is(ended('vm.restore', { point: 'one', memory: false })?.state, 'done')
  mesh.run(1_000)
  t.is(mesh.context('aa-1').agreement.site.state.withdrawn, undefined)
  const outcomes: Outcome<unknown>[] = []
  let deliver = (): void => {}
  mesh.context('aa-2').agreement.proposeSite = (command, done) => {
    if (command.kind === 'vm-transition')
      deliver = () => mesh.context('aa-1').agreement.proposeSite(command, (outcome) => outcomes.push(outcome))
    done(failed({ code: 'OUTCOME_UNKNOWN', group: 'site', why: 'no answer' }))
  }
  t.is(ended('vm.restore', { point: 'one', memory: false })?.state, 'failed')
  t.is(restart(), 1)
  t.is(restart(), 0)
  deliver()
  mesh.run(2_000)
  t.like(outcomes[0], { failure: { code: 'CANCELLED' } })
})
