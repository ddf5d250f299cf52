/** A move to the standby finds the disks there, and the two hosts change places. */
import { createCipheriv } from 'node:crypto'
import test from 'ava'
import type { MoveForecast } from '../../../../node/rpc/views.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const MIB = 1024 ** 2
const CHUNK_BYTES = 4_096

/** An armed VM, whose guest has written that much since its copy was made. */
function written(mesh: PairMesh, bytes: number) {
  const spec = {
    ...specNamed('web'),
    disks: [{ image: 'base', sizeMiB: 64 }],
    protect: { rpo: '0' },
    failover: 'automatic',
  }
  const { id } = mesh.value<{ id: string }>('aa-1', 'vm.create', { spec, start: true, dryRun: false })
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  const [host = ''] = mesh.whereRuns(id)
  mesh.untilCopy(host, id, 'armed')
  const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16))
  for (let at = 0; at < bytes / CHUNK_BYTES; at++)
    mesh.host(host).disks.writeChunk(id, 64 + at, noise.update(Buffer.alloc(CHUNK_BYTES)))
  mesh.run(1_000)
  return { id, host, standby: mesh.copy(host, id)?.at ?? '' }
}

for (const [run, mib] of [
  [test, 1],
  [long, 24],
] as const)
  run(`a live move to the standby sends none of the ${mib} MiB that the guest has written`, (t) => {
    const mesh = new PairMesh([3])
    const { host, id, standby } = written(mesh, mib * MIB)
    const other = ['aa-1', 'aa-2', 'aa-3'].find((name) => name !== host && name !== standby)
    const forecast = (to: string | undefined): number => {
      const outcome = mesh.typed<{ forecast: MoveForecast } & MoveForecast>(host, 'vm.forecast', {
        name: 'web',
        to,
        mode: 'cold',
      })
      return outcome.ok ? outcome.value.wireBytes : NaN
    }
    const near = forecast(standby)
    const far = forecast(other)
    t.true(near < far / 10 && far > mib * MIB, `${near} and ${far} bytes`)
    // The move stores the copy again, and does not depend on the forecast.
    for (let at = 0; at < 64; at++)
      mesh
        .host(host)
        .disks.writeChunk(
          id,
          8_000 + at,
          Buffer.from(
            createCipheriv('aes-128-ctr', Buffer.alloc(16, 1), Buffer.alloc(16, at)).update(
              Buffer.alloc(CHUNK_BYTES),
            ),
          ),
        )
    mesh.run(1_000)
    const job = mesh.ended(host, 'vm.move', { name: 'web', to: standby, mode: 'live' })
    t.like(job, { state: 'done', result: { mode: 'live' } })
    t.true(job.dedupBytes <= 4 * CHUNK_BYTES, `${job.dedupBytes} bytes of disks`)
    t.log(job.dedupBytes, job.wireBytes, near, far)
    mesh.untilCopy(standby, id, 'armed')
    t.is(mesh.copy(standby, id)?.at, host)
  })

test('a VM with a damaged chunk moves to its standby, and to no other host', (t) => {
  const mesh = new PairMesh([3])
  const { host, id, standby } = written(mesh, 0)
  const other = ['aa-1', 'aa-2', 'aa-3'].find((name) => name !== host && name !== standby)
  const { retention } = mesh.host(host).node!.context
  // The standby would mend a chunk within a minute, so the report stands for one that it cannot supply.
  retention.damageReport = () => ({ vms: ['web'], vmsTotal: 1, points: [], pointsTotal: 0, others: [] })
  t.like(mesh.answer(host, 'vm.move', { name: 'web', to: other }), { failure: { code: 'MOVE_REFUSED' } })
  t.like(mesh.ended(host, 'vm.move', { name: 'web', to: standby }), { state: 'done' })
  t.deepEqual(mesh.whereRuns(id), [standby])
})

long('a drain does not wait for the host that it has emptied to be the standby', (t) => {
  const mesh = new PairMesh([3])
  const { host, id, standby } = written(mesh, 0)
  mesh.value(host, 'peer.drain', { name: host, undo: false })
  t.like(mesh.ended(host, 'vm.move', { name: 'web', to: standby, mode: 'live' }), { state: 'done' })
  mesh.until('a new copy', () => ['armed', 'in-sync'].includes(mesh.copy(standby, id)?.state ?? ''), 60_000)
  t.not(mesh.copy(standby, id)?.at, host)
})
