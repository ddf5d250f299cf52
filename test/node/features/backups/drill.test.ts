import test, { type ExecutionContext } from 'ava'
import { Mesh } from '../../mesh.ts'

/** Runs a drill that fails, because the leader proposes its VM ten minutes late. The drill's peer then restarts. */
function lateDrill(t: ExecutionContext) {
  const mesh = new Mesh([2])
  const ended = (method: string): string | undefined => {
    const { job } = mesh.value<{ job: string }>('aa-2', method, { name: 'web', path: '/nas' })
    mesh.until(`${method} ends`, () => mesh.job('aa-2', job)?.state !== 'running', 60_000)
    return mesh.job('aa-2', job)?.state
  }
  mesh.running('web', 'aa-1')
  mesh.value('aa-2', 'backup.open', { path: '/nas', plain: true, writes: true })
  t.is(ended('backup.create'), 'done')
  const { agreement } = mesh.context('aa-1')
  const propose = agreement.proposeSite.bind(agreement)
  agreement.proposeSite = (command, done) =>
    void mesh.world.after(command.kind === 'vm-create' ? 600_000 : 0, () => propose(command, done))
  const count = (): number => Object.keys(agreement.site.state.vms).length
  t.is(ended('backup.drill'), 'failed')
  t.deepEqual(mesh.context('aa-2').vms.pendingWork.proposals(), [])
  mesh.host('aa-2').kill()
  mesh.host('aa-2').start()
  return { mesh, count, site: agreement.site }
}

test('the log refuses the VM of a drill that has failed, however late it is proposed', (t) => {
  const { count, mesh, site } = lateDrill(t)
  mesh.run(700_000)
  t.is(count(), 1)
  t.is(site.state.tombstones, undefined)
})

test("the site deletes a drill's VM once the drill's peer is removed, and not while that peer may run the drill", (t) => {
  const mesh = new Mesh([2])
  mesh.running('web', 'aa-1')
  mesh.value('aa-2', 'backup.open', { path: '/nas', plain: true, writes: true })
  const { job } = mesh.value<{ job: string }>('aa-2', 'backup.create', { name: 'web', path: '/nas' })
  mesh.until('the backup', () => mesh.job('aa-2', job)?.state === 'done', 60_000)
  const { agreement, vms } = mesh.context('aa-1')
  const drillVm = () => Object.values(agreement.site.state.vms).find(({ name }) => name !== 'web')
  // The check never passes, so the drill waits for ten minutes.
  mesh.host('aa-2').failing.add('false')
  mesh.value('aa-2', 'backup.drill', { name: 'web', path: '/nas', check: 'false' })
  mesh.until("the drill's VM", () => drillVm() !== undefined, 60_000)
  mesh.run(100_000)
  t.false(drillVm()?.deleting)
  t.true(mesh.context('aa-2').vms.view(drillVm()!.id)?.expendable)
  t.falsy(vms.view(vms.grants()[0]!.vm)?.expendable)
  mesh.host('aa-2').cutPower()
  mesh.run(100_000)
  t.false(drillVm()?.deleting)
  mesh.value('aa-1', 'peer.remove', { name: 'aa-2', force: true })
  mesh.until('its deletion', () => drillVm()?.deleting !== false, 100_000)
})
