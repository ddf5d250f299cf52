import test from 'ava'
import { Mesh } from '../../mesh.ts'

test("a drill's VM is deleted when the leader creates it after the drill has failed", (t) => {
  const mesh = new Mesh([{ name: 'aa', peers: 2 }])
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
    void mesh.world.after(command.kind === 'vm-create' ? 30_000 : 0, () => propose(command, done))
  const count = (): number => Object.keys(agreement.site.state.vms).length
  t.is(ended('backup.drill'), 'failed')
  mesh.until('its VM is created', () => count() === 2)
  mesh.until('its VM is deleted', () => count() === 1, 40_000)
})
