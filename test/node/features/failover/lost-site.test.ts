/** `site recover`: what comes back and in which order, what is refused, and what the site does when it returns. */
import test from 'ava'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import type { RecoveryPlan } from '../../../../node/rpc/operations/lost-site.ts'
import type { SiteView } from '../../../../node/rpc/views.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const ORDER = { name: 'aa', to: 'bb' }
const FORCED = { ...ORDER, force: true }
const protect = { replicas: ['bb'], rpo: '15s' }

class Sites extends PairMesh {
  /** With three sites the mesh keeps its majority without aa. */
  constructor(peers: readonly number[] = [1, 1, 1]) {
    super(peers)
  }

  add(name: string, more: object = { protect }, at = 'aa-1'): string {
    return this.launch(name, more, at)
  }

  untilLost(): void {
    const isLost = (): boolean => this.value<SiteView[]>('bb-1', 'site.list', {})[0]?.outOfSightSince !== null
    for (let seconds = 0; seconds < 90 && !isLost(); seconds++) this.run(1_000)
  }

  lose(): void {
    for (const host of this.cluster.hostsOf('aa')) host.cutPower()
    this.untilLost()
  }

  plan(): RecoveryPlan {
    const plan = this.typed<RecoveryPlan>('bb-1', 'site.recover.plan', ORDER)
    if (!plan.ok) throw new Error(JSON.stringify(plan))
    return plan.value
  }

  untilGivenUp(id: string): void {
    const isOver = (): boolean =>
      this.cluster.hostsOf('aa').every(({ terms }) => this.vm(terms.name, id) === undefined) &&
      this.whereRuns(id).length === 1
    this.until('the old site gives the VM up', isOver, 90_000)
  }
}

test('a move to the replica needs no warning, and after a loss `vm failover` and `site recover` name the same loss', (t) => {
  const mesh = new Sites([1, 1])
  mesh.add('db')
  mesh.run(15_000)
  const { warnings } = mesh.value<{ warnings?: string[] }>('aa-1', 'vm.forecast', { name: 'db', to: 'bb' })
  t.is(warnings, undefined)
  mesh.lose()
  const { lostMs } = mesh.value<{ lostMs: number }>('bb-1', 'vm.failover.plan', { name: 'aa/db' })
  t.true(Math.abs(lostMs - (mesh.plan().vms[0]?.lostMs ?? NaN)) < 1_000)
})

test('the VMs of a site that is cut off come back in order, and it ends its guests when it returns', (t) => {
  const mesh = new Sites()
  const db = mesh.add('db')
  const app = mesh.add('app', { protect, dependsOn: ['db'] })
  mesh.add('scratch', {})
  const least = mesh.count(db)
  mesh.run(15_000)
  t.like(mesh.typed('bb-1', 'site.recover', FORCED), { failure: { code: 'SITE_ALIVE', peer: 'aa-1' } })
  mesh.cluster.network.cutSite('aa')
  t.like(mesh.typed('bb-1', 'site.recover', FORCED), { failure: { code: 'SITE_JUST_SILENT' } })
  mesh.untilLost()
  t.regex(mesh.problemText('bb-1', 'cut-off-site'), /godwit site recover aa --to bb /)
  const { vms } = mesh.plan()
  t.deepEqual(
    vms.map(({ name, state }) => `${name} ${state}`),
    ['db ready', 'app ready', 'scratch impossible'],
  )
  t.true(vms.every(({ lostMs }) => (lostMs ?? 0) <= 15_000))
  t.like(mesh.typed('bb-1', 'site.recover', ORDER), { failure: { code: 'RECOVERY_UNSAFE' } })
  t.like(mesh.done('cc-1', 'site.recover', FORCED), {
    'db.outcome': 'ok',
    'app.on': 'bb-1',
    'scratch.outcome': 'left',
  })
  t.deepEqual(mesh.whereRuns(app), ['aa-1', 'bb-1'])
  t.like(mesh.context('bb-1').agreement.mesh.state.homes[db], { unsafe: true, epoch: [0, 2, 0, 1] })
  t.regex(mesh.problemText('bb-1', 'recovered-site'), /^2 VMs of aa were recovered at bb\. .* only cut off/)
  mesh.cluster.network.heal()
  for (const id of [db, app]) mesh.untilGivenUp(id)
  t.deepEqual(mesh.whereRuns(db), ['bb-1'])
  t.true(mesh.count(db) >= least)
  mesh.run(13_000)
  t.like(
    mesh.points('bb-1', 'db').find(({ cause }) => cause === 'kept'),
    { holders: ['aa-1'] },
  )
  t.regex(mesh.problemText('bb-1', 'recovered-site'), /aa is back/)
})

long('a mesh that has lost its majority is recovered first, and the VM can move back later', (t) => {
  const mesh = new Sites([1, 1])
  const id = mesh.add('web')
  mesh.run(15_000)
  mesh.lose()
  t.like(mesh.typed('bb-1', 'site.recover', FORCED), { failure: { code: 'MESH_LOST', peer: 'bb-1' } })
  const host = mesh.host('bb-1')
  host.kill()
  host.recover('mesh', () => host.start())
  mesh.run(35_000)
  t.like(mesh.done('bb-1', 'site.recover', FORCED), { 'web.outcome': 'ok' })
  mesh.host('aa-1').start()
  mesh.run(10_000)
  mesh.untilGivenUp(id)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  mesh.run(20_000)
  mesh.movesTo('bb-1', 'web', 'aa-1')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

test('the replicas of a VM that was recovered under a free name and deleted do not take the name of its namesake', (t) => {
  const mesh = new Sites()
  mesh.running('db', 'bb-1')
  mesh.add('db')
  mesh.run(15_000)
  mesh.lose()
  mesh.done('bb-1', 'site.recover', FORCED)
  mesh.value('bb-1', 'vm.delete', { name: 'db-aa', force: false })
  mesh.run(5_000)
  t.like(mesh.value('bb-1', 'replica.list', {}), [{ site: 'aa', name: 'db' }])
  t.like(mesh.typed('bb-1', 'replica.delete', { name: 'bb/db' }), { failure: { code: 'NOT_FOUND' } })
  t.false(mesh.typed('bb-1', 'replica.delete', { name: 'db' }).ok)
  t.true(mesh.typed('bb-1', 'replica.delete', { name: 'aa/db' }).ok)
})

long('a recovery that was killed goes on with the rest, under free names and without deleted VMs', (t) => {
  const mesh = new Sites()
  mesh.running('db', 'bb-1')
  const db = mesh.add('db')
  const app = mesh.add('app', { protect, dependsOn: ['db'] })
  mesh.add('old')
  mesh.run(15_000)
  mesh.value('aa-1', 'vm.delete', { name: 'old', force: false })
  mesh.run(15_000)
  mesh.lose()
  mesh.typed('bb-1', 'site.recover', FORCED)
  mesh.until('the first VM is taken', () => mesh.handOver('bb-1', db) !== undefined)
  mesh.reboot('bb-1')
  mesh.run(35_000)
  t.deepEqual(
    mesh.plan().vms.map(({ as, state }) => `${as} ${state}`),
    ['db-aa recovered', 'app ready'],
  )
  mesh.done('bb-1', 'site.recover', FORCED)
  t.deepEqual(
    [db, app].map((id) => mesh.whereRuns(id)),
    [['bb-1'], ['bb-1']],
  )
  t.deepEqual(specOf(mesh.vm('bb-1', app) ?? { spec: '' }).dependsOn, ['db-aa'])
  t.true(mesh.typed('bb-1', 'vm.set', { name: 'db-aa', changes: { cpus: 2 } }).ok)
  mesh.value('bb-1', 'vm.delete', { name: 'app', force: false })
  mesh.run(5_000)
  mesh.host('aa-1').start()
  mesh.run(60_000)
  t.deepEqual([mesh.vm('aa-1', app), mesh.whereRuns(app)], [undefined, []])
})

long('a VM that does not fit fails the job, and the others come back with their bridges mapped', (t) => {
  const mesh = new Sites([2, 1, 1])
  mesh.run(20_000)
  const big = { protect, memoryMiB: 9_000 }
  mesh.add('one', { ...big, nics: [{ kind: 'bridge', bridge: 'br0' }] })
  mesh.add('two', big)
  mesh.run(15_000)
  mesh.lose()
  const job = mesh.ended('bb-1', 'site.recover', { ...FORCED, bridges: { br0: 'br1' } })
  t.like(job, { code: 'RECOVERY_INCOMPLETE', result: { 'one.outcome': 'ok', 'two.outcome': 'failed' } })
  t.deepEqual(
    Object.values(mesh.context('bb-1').agreement.site.state.vms).map((vm) => specOf(vm).nics[0]?.bridge),
    ['br1'],
  )
})

long('a repeated recovery fails for as long as a VM does not start', (t) => {
  const mesh = new Sites()
  const id = mesh.add('web')
  mesh.run(15_000)
  mesh.lose()
  mesh.host('bb-1').hypervisor.refuse = 'no KVM'
  for (const detail of [/no KVM/, /was recovered before, and does not start/])
    t.regex(mesh.ended('bb-1', 'site.recover', FORCED).result['web.detail'] ?? '', detail)
  mesh.host('bb-1').hypervisor.refuse = undefined
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  t.like(mesh.done('bb-1', 'site.recover', FORCED), { 'web.outcome': 'ok' })
})

for (const isHostBack of [true, false])
  long(
    `the standby of an armed VM takes nothing when its site returns ${isHostBack ? 'with' : 'without'} its host`,
    (t) => {
      const mesh = new Sites([3, 1, 1])
      mesh.run(20_000)
      const id = mesh.paired('web', 'aa-2', 'aa-3')
      const changes = { protect: { rpo: '0', remoteRpo: '15s', replicas: ['aa-3', 'bb'] } }
      mesh.value('aa-2', 'vm.set', { name: 'web', changes, dryRun: false })
      mesh.run(20_000)
      mesh.untilCopy('aa-2', id, 'armed')
      mesh.cluster.network.cutSite('aa')
      mesh.untilLost()
      mesh.done('bb-1', 'site.recover', FORCED)
      if (!isHostBack) mesh.host('aa-2').cutPower()
      mesh.cluster.network.heal()
      mesh.until('the log drops it', () => mesh.vm('aa-3', id) === undefined, 60_000)
      mesh.run(40_000)
      t.deepEqual(mesh.whereRuns(id), ['bb-1'])
      const holders = (): string[] =>
        mesh
          .points('bb-1', 'web')
          .flatMap(({ cause, holders }) => (cause === 'kept' ? holders : []))
          .toSorted()
      t.true(holders().includes('aa-3'))
      if (!isHostBack) mesh.host('aa-2').start()
      mesh.run(40_000)
      t.deepEqual(mesh.whereRuns(id), ['bb-1'])
      t.deepEqual(holders(), ['aa-2', 'aa-3'])
      t.deepEqual(mesh.context('aa-3').pairs.copies.all(), [])
    },
  )

long('a drill leaves the site alone and nothing behind, also when its peer is killed', (t) => {
  const mesh = new Sites([1, 1])
  const ids = [mesh.add('db'), mesh.add('app', { protect, dependsOn: ['db'] })]
  mesh.run(15_000)
  const left = (): unknown => [
    mesh.guests().map(({ host, vm }) => [host, vm]),
    mesh.context('bb-1').agreement.site.state.vms,
    mesh.host('bb-1').disks.keptCopies(),
  ]
  const before = [ids.map((id) => ['aa-1', id]), {}, []]
  const result = mesh.done('aa-1', 'site.recover', { ...ORDER, drill: true })
  t.like(result, { 'db.outcome': 'ok', 'app.outcome': 'ok', 'app.on': 'bb-1' })
  t.true(Number(result['db.tookMs']) < Number(result['app.tookMs']) && Number(result['db.lostMs']) <= 15_000)
  t.deepEqual(left(), before)
  mesh.typed('bb-1', 'site.recover', { ...ORDER, drill: true })
  mesh.until('both copies run', () => mesh.guests().length === 4)
  mesh.reboot('bb-1')
  mesh.run(15_000)
  t.deepEqual(left(), before)
})

long('a recovery of the site and a failover of its VM at the same time bring the VM back once', (t) => {
  const mesh = new Sites()
  mesh.add('db')
  mesh.run(15_000)
  mesh.lose()
  mesh.ask('bb-1', 'site.recover', OPERATIONS['site.recover'].params.parse(FORCED) as object)
  mesh.ask(
    'bb-1',
    'vm.failover',
    OPERATIONS['vm.failover'].params.parse({ name: 'aa/db', force: true }) as object,
  )
  mesh.run(60_000)
  t.is(mesh.guests().length, 1)
})

long('a wrong date does not choose between namesakes that are known only from their replicas', (t) => {
  const mesh = new Sites()
  const replicated = (): string => {
    const id = mesh.add('web')
    mesh.until('a replica arrives', () => mesh.context('bb-1').points.holdings.of(id).length > 0)
    return id
  }
  const setRight = mesh.host('aa-1').setDate(Date.UTC(2041, 0))
  replicated()
  mesh.value('aa-1', 'vm.delete', { name: 'web' })
  setRight()
  mesh.run(10_000)
  const last = replicated()
  mesh.lose()
  for (const name of ['bb-1', 'cc-1']) mesh.host(name).kill()
  for (const name of ['bb-1', 'cc-1']) mesh.host(name).start()
  mesh.run(10_000)
  mesh.untilLost()
  // No peer has the site's digest after the restart, and none has a copy of its log.
  for (const name of ['bb-1', 'cc-1']) Object.assign(mesh.context(name).copies, { all: () => [] })
  const { vms } = mesh.plan()
  t.deepEqual(
    vms.map(({ state }) => state),
    ['impossible', 'impossible'],
  )
  const point = mesh.context('bb-1').points.holdings.of(last).at(-1)?.point.id
  t.true(vms.some(({ why }) => why.endsWith(`godwit vm restore ${last} --point ${point} --as web`)))
  mesh.done('bb-1', 'vm.copy', { name: last, point, as: 'web' })
})
