/** Commands about a VM whose host is dead, cut off or dying: success means that it happened, and a failure says what was recorded. */
import test from 'ava'
import { describeFailure, nextStep } from '../../../../protocols/errors.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

const SITES = [
  { name: 'aa', peers: 3 },
  { name: 'bb', peers: 1 },
]
/** The leader, a follower, another site. */
const DESKS = ['aa-1', 'aa-2', 'bb-1']

function said(mesh: Mesh, answers: readonly Outcome<unknown>[]): string {
  mesh.until('the answer', () => answers.length > 0, 120_000)
  const outcome = answers[0] as Outcome<unknown>
  return outcome.ok ? 'ok' : `${describeFailure(outcome.failure)}. ${nextStep(outcome.failure)}`
}

test('start and stop are recorded for a host that is away, and other commands change nothing', (t) => {
  const mesh = new Mesh(SITES, 3)
  const id = mesh.running('web', 'aa-3')
  const type = (at: string, method: string, more = {}): string =>
    said(mesh, mesh.ask(at, method, { name: 'aa/web', ...more }))
  mesh.host('aa-3').kill()
  mesh.run(1_000)
  // The last report of the host says that the guest runs.
  t.regex(type('aa-2', 'vm.start'), /^the start of aa\/web is recorded, but its host aa-3 does not answer/)
  for (const at of DESKS) {
    for (const method of ['vm.restart', 'vm.reset', 'vm.pause', 'vm.resume'])
      t.regex(type(at, method), /^aa-3 is not connected; nothing was changed or recorded\. the same command/)
    t.regex(type(at, 'vm.move', { to: 'aa-1', mode: 'cold' }), /nothing was changed/)
    t.regex(type(at, 'vm.start'), /^the start of aa\/web is recorded.*godwit vm stop aa\/web$/)
    t.regex(type(at, 'vm.stop', { kill: false }), /^the stop of aa\/web is recorded.*may still run the VM/)
    t.like(
      mesh.value(at, 'vm.set', { name: 'aa/web', changes: { labels: {}, cpus: 2 + DESKS.indexOf(at) } }),
      {
        waitsFor: 'aa-3',
      },
    )
  }
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
  mesh.host('aa-3').start()
  mesh.until('the stop is carried out', () => mesh.whereRuns(id).length === 0)
  mesh.run(5_000)
  t.regex(type('bb-1', 'vm.resume'), /^web is stopped; it cannot be resumed/)
  t.is(type('bb-1', 'vm.start'), 'ok')
  t.is(type('bb-1', 'vm.pause'), 'ok')
  t.like(mesh.value('bb-1', 'vm.reset', { name: 'aa/web' }), { state: 'running' })
  t.is(type('bb-1', 'vm.delete'), 'ok')
  t.deepEqual(mesh.whereRuns(id), [])
  t.true(mesh.create('web').ok, 'its name is free')
})

for (const fault of ['kill', 'cutPower'] as const)
  test(`a host that ends during a command (${fault}) leaves no doubt about what was recorded`, (t) => {
    const mesh = new Mesh(SITES, 3)
    const id = mesh.running('web', 'aa-3')
    const cases: [at: string, method: string, expected: RegExp][] = [
      ['aa-2', 'vm.restart', /^aa-3 fell silent.*may have been carried out\. godwit vm show aa\/web/],
      ['bb-1', 'vm.stop', /^the stop of aa\/web is recorded/],
      ['aa-1', 'vm.stop', /^the stop of aa\/web is recorded/],
    ]
    for (const [at, method, expected] of cases) {
      mesh.host('aa-3').hypervisor.hangGuest(id)
      const answers = mesh.ask(at, method, { name: 'aa/web', kill: false })
      mesh.run(1_000)
      mesh.host('aa-3')[fault]()
      t.regex(said(mesh, answers), expected)
      mesh.host('aa-3').start()
      mesh.run(10_000)
      mesh.value('aa-1', 'vm.stop', { name: 'aa/web', kill: true })
      mesh.value('aa-1', 'vm.start', { name: 'aa/web' })
    }
    mesh.host('aa-3')[fault]()
    const deleted = mesh.ask('bb-1', 'vm.delete', { name: 'aa/web', force: false })
    said(mesh, deleted)
    t.like(deleted, [{ value: { waitsFor: 'aa-3' } }])
  })

test('nothing is recorded for a site that is cut off', (t) => {
  const mesh = new Mesh(SITES, 3)
  const id = mesh.running('web', 'aa-3')
  mesh.cluster.network.cutSite('aa')
  mesh.run(40_000)
  for (const method of ['vm.stop', 'vm.delete', 'vm.pause'])
    t.regex(said(mesh, mesh.ask('bb-1', method, { name: 'aa/web' })), /nothing was changed or recorded/)
  mesh.cluster.network.heal()
  mesh.run(20_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
})
