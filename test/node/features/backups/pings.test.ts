/** Success is reported too: by a call after each complete run, and by the ages of backups and drills. */
import test from 'ava'
import { loadMetrics } from '../../../../node/features/monitoring/load-metrics.ts'
import { ownLoad } from '../../../../node/features/monitoring/load.ts'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { TypedMesh } from '../../typed-mesh.ts'

const MINUTE = 60_000
const URL = 'https://monitor.example/ping/secret-token'

/** Host aa-1 writes the backups. `calls` has the number of backups that existed at each call. */
class Watched extends TypedMesh {
  readonly calls: number[] = []

  constructor(hosts: number) {
    super([hosts])
    this.answers()
  }

  answers(): void {
    this.host('aa-1').onCall = (url) => {
      if (url === URL) this.calls.push(this.cluster.places.backupsIn('/nas').length)
      return ok(undefined)
    }
  }

  callsWithin(ms: number): number {
    const before = this.calls.length
    this.run(ms)
    return this.calls.length - before
  }
}

test('a site calls once for each complete run, and not while a VM gets no backup', async (t) => {
  const mesh = new Watched(3)
  await mesh.type('vm create web --image base --host aa-1')
  await mesh.type('vm create db --image base --host aa-3')
  await mesh.type('volume create data')
  const said = await mesh.type(`site protect --backup /nas --every 1m --ping ${URL}`)
  t.regex(said, /aa-1 calls monitor.example after each complete run/)
  mesh.run(2 * MINUTE)
  t.deepEqual(mesh.calls, [4, 6], 'the unchanged volume and the image have one backup each')

  mesh.host('aa-3').kill()
  mesh.run(MINUTE)
  t.is(mesh.callsWithin(2 * MINUTE), 0)
  mesh.host('aa-3').start()
  t.true(mesh.callsWithin(MINUTE) > 0)

  const seen = ['aa-1', 'aa-2'].flatMap((at) => [
    mesh.context(at).agreement.site.state,
    mesh.value(at, 'backup.places', {}),
    mesh.typed(at, 'events', {}),
  ])
  t.regex(JSON.stringify(seen), /monitor\.example/)
  t.notRegex(said + JSON.stringify(seen), /secret-token/)
  t.is(OPERATIONS['backup.ping'].askers, undefined, 'no other peer may set a URL')

  await mesh.type('site protect --backup /nas --ping off')
  t.is(mesh.callsWithin(1.5 * MINUTE), 0)
})

test("a VM's URL outlasts a restart, a failed call is repeated, and a failed backup calls nothing", async (t) => {
  const mesh = new Watched(1)
  await mesh.type('vm create web --image base')
  t.notRegex(await mesh.type('vm backup web --to /nas --every 5m --ping ftp://secret', 'aa-1', 2), /secret/)
  mesh.host('aa-1').onCall = () => failed({ code: 'IO', path: 'the URL', why: 'no answer' })
  await mesh.type(`vm backup web --to /nas --every 5m --ping ${URL}`)
  mesh.run(MINUTE)
  t.like(mesh.context('aa-1').loops.failures().get('backup-pings'), { isFailing: true })
  mesh.answers()
  t.is(mesh.callsWithin(MINUTE), 1)

  mesh.cluster.places.isDown = true
  mesh.host('aa-1').kill()
  mesh.host('aa-1').start()
  t.is(mesh.callsWithin(5 * MINUTE), 0)
  mesh.cluster.places.isDown = false
  mesh.until('the next call', () => mesh.calls.length > 1, 6 * MINUTE)
  t.deepEqual(mesh.calls, [1, 2])
})

test('metrics give the ages of the newest backup and drill', async (t) => {
  const mesh = new Watched(1)
  await mesh.type('vm create web --image base')
  const ages = (afterMs: number): number[] => {
    mesh.run(afterMs)
    const context = mesh.context('aa-1')
    const metrics = loadMetrics(context, ownLoad(context))
    const series = [metrics.godwit_vm_backup_age_seconds, metrics.godwit_vm_drill_age_seconds]
    return series.map((each) => Math.floor((each.find(({ vm }) => vm === 'web')?.value ?? -1) / 60))
  }
  t.deepEqual(ages(15_000), [NaN, NaN])
  await mesh.type('site protect --backup /nas')
  t.deepEqual(ages(2.5 * MINUTE), [2, NaN])
  await mesh.type('backup drill /nas web')
  t.deepEqual(ages(1.5 * MINUTE), [4, 1])
  mesh.host('aa-1').kill()
  mesh.host('aa-1').start()
  t.deepEqual(ages(MINUTE), [5, 2])
  mesh.host('aa-1').lifeOf = () => ({ deadEnd: 'firmware' })
  await mesh.type('backup drill /nas web', 'aa-1', 1)
  t.deepEqual(ages(0.5 * MINUTE), [Infinity, Infinity])
})
