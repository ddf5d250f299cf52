/** A host that cannot write is named at every site, gets no new VM, and is well again by itself. */
import test from 'ava'
import { snapshotting } from '../../../node/features/placement/site-snapshot.ts'
import { WriteCheck } from '../../../node/observation/write-check.ts'
import { finish } from '../../../node/placement/planner/work.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { WRITE_HANG_MS, WRITE_PROBE_MS } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { SimHost } from '../../../simulator/host.ts'
import { PairMesh } from '../features/failover/support.ts'
import { Mesh } from '../mesh.ts'
import { refusalOf } from '../../refusals.ts'

/** The time in which a change reaches the other sites. */
const NEWS_MS = 15_000

const problemsAt = (mesh: Mesh, peer: string): string[] => mesh.problems(peer).map(({ title }) => title)

function hang({ node }: SimHost): () => void {
  const { host } = (node as NonNullable<typeof node>).context.ports
  const probe = host.probeWrite.bind(host)
  const waiting: Parameters<typeof probe>[0][] = []
  host.probeWrite = (done) => void waiting.push(done)
  return () => {
    host.probeWrite = probe
    for (const done of waiting) probe(done, true)
  }
}

const CAUSES = {
  'is read-only': { strike: (host: SimHost) => host.makeReadOnly(), withinMs: WRITE_PROBE_MS },
  'is full': { strike: (host: SimHost) => host.fillDisk(), withinMs: WRITE_PROBE_MS },
  hangs: { strike: hang, withinMs: WRITE_PROBE_MS + WRITE_HANG_MS },
}

for (const [cause, { strike, withinMs }] of Object.entries(CAUSES)) {
  for (const name of ['aa-1', 'aa-2'])
    test(`every site names the idle host ${name} for as long as its disk ${cause}`, (t) => {
      const mesh = new Mesh()
      const naming = (): boolean[] =>
        ['aa-1', 'aa-2', 'bb-1'].map((peer) => problemsAt(mesh, peer).some((title) => title.includes(name)))
      mesh.run(120_000)
      const repair = strike(mesh.host(name))
      mesh.run(withinMs + NEWS_MS)
      t.deepEqual(naming(), [true, true, true])
      repair()
      mesh.run(2 * NEWS_MS)
      t.deepEqual(naming(), [false, false, false])
    })

  test(`no VM is created, moved or planned onto a host while its disk ${cause}`, (t) => {
    const mesh = new Mesh()
    mesh.running('web', 'aa-1')
    mesh.running('far', 'bb-1')
    const host = mesh.host('aa-2')
    const repair = strike(host)
    mesh.run(withinMs + NEWS_MS)
    const created = mesh.create('db')
    t.is(created.ok && mesh.vm('aa-1', created.value.id)?.host, mesh.host('aa-1').terms.id)
    for (const [name, at] of Object.entries({ web: 'aa-1', far: 'bb-1' }))
      t.regex(
        refusalOf(mesh.answer(at, 'vm.move', { name, to: 'aa-2', mode: 'cold' })),
        /cannot write|is full/,
      )
    t.true(
      finish(snapshotting(mesh.context('aa-1'))).vms.every(({ refusals }) => refusals?.has(host.terms.id)),
    )
    repair()
    mesh.run(NEWS_MS)
    mesh.movesTo('aa-1', 'web', 'aa-2')
  })
}

test('a takeover and a fork avoid the holder of the replica if it cannot write', (t) => {
  const mesh = new PairMesh([5])
  mesh.running('web', 'aa-4')
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { protect: { replicas: ['aa-5'], rpo: '15s' } } })
  mesh.run(20_000)
  mesh.host('aa-4').cutPower()
  mesh.run(120_000)
  const targets = (): string[] =>
    [{}, { as: 'twin' }].map(
      (more) => mesh.value<{ to: string }>('aa-1', 'vm.failover.plan', { name: 'web', ...more }).to,
    )
  t.deepEqual(targets(), ['aa-5', 'aa-5'])
  mesh.host('aa-5').makeReadOnly()
  mesh.run(WRITE_PROBE_MS + NEWS_MS)
  t.false(targets().includes('aa-5'))
})

test('a VM is disarmed for as long as its standby cannot write', (t) => {
  const mesh = new PairMesh([3])
  mesh.paired('web', 'aa-1', 'aa-2')
  const copy = (): VmView['copy'] => mesh.value<VmView[]>('aa-1', 'vm.list', {})[0]?.copy
  const repair = hang(mesh.host('aa-2'))
  mesh.run(WRITE_PROBE_MS + WRITE_HANG_MS + NEWS_MS)
  t.like(copy(), { state: 'in-sync', why: 'aa-2 cannot write to its disk' })
  repair()
  mesh.run(90_000)
  t.is(copy()?.state, 'armed')
})

test('a sound host writes data twelve times an hour, and only a write of data ends a fault', (t) => {
  const HOUR_MS = 3_600_000
  let writes = 0
  let written: Outcome<void> = ok(undefined)
  const check = new WriteCheck({
    probeWrite(done, writesData) {
      if (writesData) writes++
      done(writesData ? written : ok(undefined))
    },
  })
  for (let atMs = 0; atMs < HOUR_MS; atMs += 250) check.tick(atMs, undefined)
  t.is(writes, 12)
  written = failed({ code: 'IO', path: 'probe', why: 'input/output error' })
  for (let atMs = HOUR_MS; atMs < HOUR_MS + 60_000; atMs += 5_000) {
    check.tick(atMs, undefined)
    t.is(check.fault?.kind, 'failing')
  }
})
