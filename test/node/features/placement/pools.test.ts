/** Pools in placement: a new VM needs its pool, and one that moves takes the data folder of a host without it. */
import test from 'ava'
import { describeFailure } from '../../../../protocols/errors.ts'
import { must } from '../../../../protocols/outcome.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'
import { refusalOf } from '../../../refusals.ts'

const GIB = 1024

function withPool(): Mesh {
  const mesh = new Mesh()
  mesh.equip({ machines: [1], uefi: false, v2: false, bridges: [], vlans: [] })
  mesh.host('aa-2').disks.shelf.pool = 'bulk'
  mesh.run(20_000)
  return mesh
}

function create(mesh: Mesh, name: string, pool: string, sizeMiB = 16): string {
  const spec = { ...specNamed(name), disks: [{ image: 'base', sizeMiB }], pool }
  const outcome = mesh.answer<{ id: string }>('aa-1', 'vm.create', { spec, start: false })
  return outcome.ok ? outcome.value.id : describeFailure(outcome.failure)
}

test('a new VM goes to the host with its pool, as long as that has room', (t) => {
  const mesh = withPool()
  t.regex(create(mesh, 'web', 'nas'), /aa-2: has no pool nas, only bulk/)
  t.is(mesh.vm('aa-1', create(mesh, 'web', 'bulk', 60 * GIB))?.host, mesh.host('aa-2').terms.id)
  t.regex(create(mesh, 'db', 'bulk', 60 * GIB), /aa-2: .*MiB of disk.* in pool bulk/)
})

test('a pool on the file system of the data folder shares its room, and status asks for its disk', (t) => {
  const mesh = withPool()
  const { disks } = mesh.host('aa-2')
  const shares = { with: 'default', mark: 'pools/bulk.shared' }
  const own = disks.pools.bind(disks)
  disks.pools = () => own().map((pool) => ({ ...pool, capacityBytes: 0, shares }))
  mesh.run(60_000)
  const { diskBytes } = mesh.context('aa-2').config.capacity
  const mostMiB = Math.floor((0.6 * diskBytes) / 1024 ** 2)
  t.is(mesh.vm('aa-1', create(mesh, 'web', 'bulk', mostMiB))?.host, mesh.host('aa-2').terms.id)
  t.regex(create(mesh, 'db', 'bulk', mostMiB), /aa-2: .*MiB of disk/)
  for (const peer of ['aa-1', 'bb-1']) {
    const { problems } = must(mesh.answer<StatusView>(peer, 'status', {}))
    t.regex(problems.find(({ kind }) => kind === 'unmounted-pool')?.text ?? '', /Is its disk mounted\?/)
  }
})

test('a VM moves to a host that lacks its pool, and gets no other pool that its host lacks', (t) => {
  const mesh = withPool()
  const id = create(mesh, 'web', 'bulk')
  mesh.movesTo('aa-2', 'web', 'aa-1')
  t.is(mesh.vm('aa-1', id)?.host, mesh.host('aa-1').terms.id)
  const set = mesh.answer('aa-1', 'vm.set', { name: 'web', changes: { pool: 'nas' } })
  t.regex(refusalOf(set), /has no pool nas/)
})
