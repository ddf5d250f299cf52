/** Rules when a host or a site is lost. */
import { specNamed } from '../../../simulator/operators.ts'
import { long } from '../../tier.ts'
import { PairMesh } from '../features/failover/support.ts'
import { refusalOf } from '../../refusals.ts'

const ARMED = { failover: 'automatic', protect: { rpo: '0' } }
const apart = [{ group: 'db' }]

function add(mesh: PairMesh, name: string, host: string, placement: object, more: object = {}): string {
  const spec = { ...specNamed(name), placement, ...more }
  const { id } = mesh.value<{ id: string }>('aa-1', 'vm.create', { spec, host, start: true, dryRun: false })
  mesh.until(`${name} runs`, () => mesh.whereRuns(id).length > 0)
  return id
}

const allowFailover = (mesh: PairMesh, name: string): unknown =>
  mesh.value('aa-1', 'vm.set', {
    name,
    changes: { placement: { apart: [{ group: 'db', exceptFailover: true }] } },
    dryRun: false,
  })

long('a VM is armed only at a standby where it may run', (t) => {
  const mesh = new PairMesh([3])
  const a = add(mesh, 'a', 'aa-3', { apart }, ARMED)
  mesh.untilCopy('aa-3', a, 'armed')
  const first = mesh.copy('aa-3', a)?.at ?? ''
  const other = first === 'aa-1' ? 'aa-2' : 'aa-1'
  add(mesh, 'b', first, { apart })
  mesh.until('the copy has moved', () => mesh.copy('aa-3', a)?.at === other)
  mesh.untilCopy('aa-3', a, 'armed')
  add(mesh, 'c', other, { apart })
  mesh.untilCopy('aa-3', a, 'in-sync')
  t.regex(mesh.copy('aa-3', a)?.why ?? '', /"apart db by host"/)
  for (const name of ['a', 'b', 'c']) allowFailover(mesh, name)
  mesh.untilCopy('aa-3', a, 'armed')
  mesh.host('aa-3').cutPower()
  mesh.until('it is taken over', () => mesh.whereRuns(a).join() === other)
})

long('the members of a group are taken over by one standby', (t) => {
  const mesh = new PairMesh([3])
  const ids = ['a', 'b', 'c'].map((name) => add(mesh, name, 'aa-3', { together: [{ group: 'shop' }] }, ARMED))
  for (const id of ids) mesh.untilCopy('aa-3', id, 'armed')
  mesh.host('aa-3').cutPower()
  mesh.until('all run', () => ids.every((id) => mesh.whereRuns(id).length > 0))
  t.is(new Set(ids.flatMap((id) => mesh.whereRuns(id))).size, 1)
})

long('a failover by hand keeps a group together, and breaks apart only if the rule allows it', (t) => {
  const mesh = new PairMesh([3])
  const at = (replica: string): object => ({ protect: { replicas: [replica], rpo: '15s' } })
  for (const n of [1, 2]) add(mesh, `db${n}`, `aa-${n}`, { apart })
  add(mesh, 'db3', 'aa-3', { apart }, at('aa-1'))
  for (const n of [1, 2]) add(mesh, `shop${n}`, 'aa-3', { together: [{ group: 'shop' }] }, at(`aa-${n}`))
  mesh.run(20_000)
  const copy = mesh.typed<{ job: string }>('aa-3', 'vm.copy', { name: 'db3', as: 'db4' })
  mesh.run(5_000)
  t.regex(JSON.stringify(copy.ok ? mesh.job('aa-3', copy.value.job) : copy), /apart db by host/)
  mesh.host('aa-3').cutPower()
  mesh.run(40_000)
  for (const name of ['shop1', 'shop2'])
    t.like(mesh.done('aa-1', 'vm.failover', { name, force: true }), { on: 'aa-1' })
  const refused = mesh.typed('aa-1', 'vm.failover', { name: 'db3', force: true })
  t.regex(refusalOf(refused), /"apart db by host"/)
  for (const n of [1, 2, 3]) allowFailover(mesh, `db${n}`)
  t.like(mesh.done('aa-1', 'vm.failover', { name: 'db3', force: true }), { on: 'aa-1' })
})

long('the VMs of a lost site come back under their rules', (t) => {
  const mesh = new PairMesh([1, 2, 1])
  const more = { protect: { replicas: ['bb'], rpo: '15s' } }
  const together = [{ group: 'shop' }, { group: 'shop', by: 'site' }]
  const a = add(mesh, 'a', 'aa-1', { together }, more)
  const b = add(mesh, 'b', 'aa-1', { together, require: ['host != bb-1'] }, more)
  const c = add(mesh, 'c', 'aa-1', { require: ['site = aa'] }, more)
  add(mesh, 'd', 'aa-1', { together: [{ group: 'd', by: 'site' }] }, more)
  mesh.run(20_000)
  mesh.host('aa-1').cutPower()
  mesh.run(90_000)
  t.like(mesh.done('bb-1', 'vm.failover', { name: 'd', as: 'e' }), { fork: 'bb/e' })
  mesh.value('bb-1', 'site.recover', { name: 'aa', to: 'bb', force: true })
  mesh.run(30_000)
  t.deepEqual(
    [a, b, c].map((id) => mesh.whereRuns(id).join()),
    ['bb-2', 'bb-2', ''],
  )
})
