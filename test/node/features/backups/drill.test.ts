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
