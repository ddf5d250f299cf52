/** A VM whose start keeps failing can be stopped at any moment, and then stays stopped. */
import test from 'ava'
import type { VmView } from '../../../../node/rpc/views.ts'
import { failed } from '../../../../protocols/outcome.ts'
import { key } from '../../../../storage/keyspace.ts'
import { Mesh } from '../../mesh.ts'

/** The moments of the stop after the restart: during the kill, the first start, its backoff and the second start. */
const DELAYS_MS = [0, 5, 10, 20, 40, 80, 150, 300, 340, 400, 900, 1_400, 1_600, 2_200]

function failingVm(host: string, startMs: number) {
  const mesh = new Mesh([3])
  const id = mesh.running('web', host)
  const { hypervisor } = mesh.host(host)
  const start = hypervisor.start.bind(hypervisor)
  const failure = failed({ code: 'HYPERVISOR', vm: 'web', why: 'no such device' })
  const restart = (): void => {
    hypervisor.start = start
    mesh.value('aa-1', 'vm.start', { name: 'web' })
    hypervisor.start = (_, done) => void mesh.world.after(startMs, () => done(failure))
    mesh.ask('aa-1', 'vm.restart', { name: 'web', kill: true })
  }
  return { mesh, id, restart, state: () => mesh.context(host).vms.view(id)?.state }
}

for (const host of ['aa-1', 'aa-2'])
  for (const startMs of [1, 300])
    test(`a stop succeeds at every moment of a restart that fails after ${startMs} ms on ${host}`, (t) => {
      const { mesh, restart, state } = failingVm(host, startMs)
      for (const [at, delayMs] of DELAYS_MS.entries()) {
        restart()
        mesh.run(delayMs)
        const stopped = mesh.answer<VmView>('aa-3', 'vm.stop', { name: 'web', kill: at % 3 > 0 })
        t.like(stopped, { ok: true, value: { state: 'stopped' } }, `after ${delayMs} ms`)
        mesh.run(1_500)
        t.is(state(), 'stopped', `after ${delayMs} ms`)
      }
    })

test('a stop does not report an earlier failure while its host is slow to store the stop', (t) => {
  const { id, mesh, restart, state } = failingVm('aa-1', 100)
  restart()
  mesh.until('the start', () => state() === 'starting')
  mesh.run(30)
  const { store } = mesh.host('aa-1')
  const write = store.write.bind(store)
  store.write = (ops, isSynced, done) =>
    write(
      ops,
      isSynced,
      (outcome) =>
        void mesh.world.after(
          ops.some((op) => op.kind === 'put' && op.key === key('grant', id)) ? 700 : 0,
          () => done(outcome),
        ),
    )
  t.like(mesh.answer('aa-1', 'vm.stop', { name: 'web', kill: true }), {
    ok: true,
    value: { state: 'stopped' },
  })
})
