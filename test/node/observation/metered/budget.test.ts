/** What waits for a monthly budget, what does not, and how it goes on. Site bb is metered, and only bb-2 knows its budget. */
import test from 'ava'
import { alertConditions, VmStarts } from '../../../../node/features/monitoring/alert-facts.ts'
import { repositoryAt } from '../../../../node/features/backups/repository.ts'
import { parseBudget } from '../../../../node/base/config/quota.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { budgetState } from '../../../../node/state/budgets.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import type { Backups } from '../../../../storage/backup/backups.ts'
import { long } from '../../../tier.ts'
import { PointMesh } from '../../features/points/support.ts'

class BudgetMesh extends PointMesh {
  constructor() {
    super([
      { name: 'aa', peers: 1 },
      { name: 'bb', peers: 2, metered: true },
    ])
  }

  budget(bytes: number, day = 1): void {
    Object.assign(this.context('bb-2').config, { budget: { bytes, day } })
  }

  spend(): void {
    this.budget(1)
    this.until('all know', () =>
      ['aa-1', 'bb-1'].every((at) => this.problemKinds(at).includes('spent-budget')),
    )
  }

  problemKinds(at: string): string[] {
    this.run(500)
    return this.value<StatusView>(at, 'status', {}).problems.map(({ kind }) => kind)
  }

  pull(at: string): string {
    return this.value<{ job: string }>(at, 'image.pull', { name: 'aa/base', from: [], as: '' }).job
  }

  waits(at: string, job: string): void {
    this.until('it waits', () => this.job(at, job)?.waitsForBudget === 'bb')
  }

  ends(at: string, job: string): string {
    this.until('it ends', () => this.job(at, job)?.state !== 'running', 60_000)
    return `${this.job(at, job)?.state} ${this.job(at, job)?.error}`.trim()
  }

  bulkBytes(): number {
    const { images, moves, replicas } = this.context('aa-1').traffic.thisMonth().bytes
    return images + moves + replicas
  }
}

test('budgets are read as providers write them', (t) => {
  t.deepEqual(['2GB', '2 g', '1,5 GB', '500MB/month', '1GiB'].map(parseBudget), [
    2e9,
    2e9,
    1.5e9,
    5e8,
    2 ** 30,
  ])
  for (const text of ['2', '0GB', '-1GB', '1,500MB', '1.500 MB', '2Gbit', '999999999TB'])
    t.is(parseBudget(text), undefined, text)
})

test('a warning comes by share or by forecast, and does not flap', (t) => {
  for (const [totalBytes, forecastBytes, before, state] of [
    [10, undefined, undefined, 'enough'],
    [10, 95, 'enough', 'enough'],
    [10, 101, 'enough', 'short'],
    [10, 95, 'short', 'short'],
    [10, 89, 'short', 'enough'],
    [80, 85, 'enough', 'low'],
    [100, 100, 'low', 'spent'],
  ] as const)
    t.is(budgetState(100, { totalBytes, forecastBytes }, before), state)
})

test('a pull waits until an operator insists, and nothing inside the site waits', (t) => {
  const mesh = new BudgetMesh()
  t.like(mesh.typed('aa-1', 'site.overdraw', { name: 'bb', forMs: 1 }), { failure: { code: 'USAGE' } })
  mesh.spend()
  const context = mesh.context('aa-1')
  const alerts = { diskFullDays: 0, vmStarts: 0, lostMinutes: 0, clockMinutes: 0 }
  const conditions = alertConditions({ ...context, config: { ...context.config, alerts } }, new VmStarts())
  t.deepEqual(
    conditions.map(({ rule }) => rule),
    ['budget-low', 'budget-spent'],
  )
  const job = mesh.pull('bb-1')
  const other = mesh.pull('bb-2')
  mesh.run(25_000)
  mesh.waits('bb-1', job)
  t.is(mesh.bulkBytes(), 0)
  mesh.context('bb-2').jobs.cancel(other)
  t.regex(mesh.ends('bb-2', other), /^cancelled/)
  mesh.value('bb-1', 'site.overdraw', { name: 'bb', forMs: 10_000 })
  t.is(mesh.ends('bb-1', job), 'done')
  t.is(mesh.job('bb-1', job)?.waitsForBudget, undefined)
  t.true(mesh.problemKinds('aa-1').includes('low-budget'))
  mesh.spend()
  t.is(mesh.ends('bb-2', mesh.pull('bb-2')), 'done')
})

test('a guest that is down for its move does not wait, in either direction', (t) => {
  const mesh = new BudgetMesh()
  const id = mesh.running('web', 'aa-1')
  for (const [from, to] of [
    ['aa-1', 'bb-2'],
    ['bb-2', 'aa-1'],
  ] as const) {
    mesh.budget(1e12)
    mesh.run(5_000)
    const job = mesh.move(from, 'web', to)
    mesh.phaseIs(from, job, 'stopping')
    mesh.budget(1)
    t.is(mesh.ends(from, job), 'done')
    t.deepEqual(mesh.whereRuns(id), [to])
  }
})

for (const [from, to, mode, phase] of [
  ['aa-1', 'bb-2', 'cold', 'seeding'],
  ['bb-2', 'aa-1', 'live', 'updating'],
] as const)
  long(`a ${mode} move from ${from} pauses in silence, beyond its timeout and a restart`, (t) => {
    const mesh = new BudgetMesh()
    const id = mesh.running('web', from)
    const { job } = mesh.value<{ job: string }>(from, 'vm.move', { name: 'web', to, mode })
    mesh.phaseIs(from, job, phase)
    mesh.spend()
    mesh.reboot('aa-1')
    mesh.run(60_000)
    const before = mesh.bulkBytes()
    mesh.run(31 * 60_000)
    mesh.waits(from, job)
    t.true(mesh.bulkBytes() - before < 20_000, `${mesh.bulkBytes() - before}`)
    t.deepEqual(mesh.whereRuns(id), [from])
    mesh.budget(1e12)
    t.is(mesh.ends(from, job), 'done')
    t.deepEqual(mesh.whereRuns(id), [to])
  })

long('replicas wait, say why, and go on with the next month of the provider', (t) => {
  const mesh = new BudgetMesh()
  const id = mesh.running('web', 'bb-1')
  // The simulated time begins on 15 January, at 08:00.
  mesh.budget(1e9, 16)
  mesh.context('bb-1').traffic.addOutside('images', 1e9)
  mesh.until('it is spent', () => mesh.problemKinds('aa-1').includes('spent-budget'))
  t.like(mesh.value('bb-1', 'status', {}), { budget: { renewsAt: '2027-01-16T00:00:00.000Z' } })
  mesh.value('bb-1', 'site.protect', { changes: { replicas: ['aa'], rpo: '1m' } })
  const marks = () => mesh.context('bb-1').points.marksOf(id)
  mesh.run(90_000)
  t.regex(marks().unprotected?.why ?? '', /site bb has used up its monthly budget/)
  t.is(marks().safeAt, undefined)
  for (const { terms } of mesh.cluster.hosts) {
    const { clock } = mesh.context(terms.name).ports
    const wallMs = clock.wallMs.bind(clock)
    Object.assign(clock, { wallMs: () => wallMs() + 16 * 3_600_000 })
  }
  mesh.until('the replica is stored', () => marks().safeAt !== undefined)
})

long('a backup to a bucket is counted, interrupted and repeated, unless the bucket is on the LAN', (t) => {
  const mesh = new BudgetMesh()
  mesh.budget(1e9)
  const context = mesh.context('bb-2')
  const waits: string[] = []
  const ends: Outcome<unknown>[] = []
  let attempts = 0
  const backups: Partial<Backups> = {
    endpoint: (place, done) => done(ok(place.replace('s3', 'https'))),
    save(_, __, { count, signal }, done) {
      if (++attempts > 1) return done(ok({} as never))
      count?.(1e9)
      signal.addEventListener('abort', () => done(failed({ code: 'CANCELLED', what: 'it' })))
    },
  }
  Object.assign(context.ports, { backups })
  Object.assign(context.ports.host, {
    addresses: () => ({ eth0: ['192.0.2.1/24'] }),
    resolve: (name: string, done: (address: string) => void) => done(name),
  })
  const task = {
    signal: new AbortController().signal,
    progress: () => {},
    onWait: (site: string) => waits.push(site),
  }
  const save = (place: string): void =>
    context.bugs
      .runner('backup')
      .run(repositoryAt(context, place).save({} as never, task), (end) => ends.push(end))
  save('s3://198.51.100.1')
  mesh.run(5_000)
  t.deepEqual([waits, ends], [['bb'], []])
  save('s3://192.0.2.9')
  t.is(ends.length, 1)
  mesh.budget(2e9)
  mesh.run(1_000)
  t.deepEqual(ends, [ok({}), ok({})])
})

long('a site that has used up its budget serves no peer that has not heard of it', (t) => {
  const mesh = new BudgetMesh()
  const id = mesh.running('web', 'bb-2')
  mesh.value('bb-1', 'site.protect', { changes: { every: '1m' } })
  mesh.until('it has a point', () => mesh.context('bb-2').points.holdings.of(id).length > 0, 90_000)
  mesh.spend()
  Object.assign(mesh.context('aa-1').budgets, { spent: () => undefined })
  const images = mesh.context('bb-2').points.holdings.of(id)[0]?.point.disks ?? []
  const ends: Outcome<unknown>[] = []
  mesh.context('aa-1').pull(
    { images },
    () => {},
    (end) => ends.push(end),
  )
  mesh.until('it ends', () => ends.length > 0)
  t.like(ends[0], { failure: { code: 'NO_SOURCE' } })
})

long('a VM whose image is in another site says why it does not start, and starts by itself', (t) => {
  const mesh = new BudgetMesh()
  mesh.spend()
  const { image = '', bytes = 0 } = mesh.context('aa-1').agreement.site.state.images['base'] ?? {}
  mesh
    .context('bb-1')
    .agreement.proposeSite({ kind: 'image-name', name: 'base', image, bytes, dataBytes: bytes }, () => {})
  mesh.run(1_000)
  const { id } = mesh.value<{ id: string }>('bb-1', 'vm.create', { spec: specNamed('web'), start: true })
  const why = (at: string): string => mesh.context(at).vms.view(id)?.why ?? ''
  mesh.until('it says why', () => /monthly budget/.test(why('bb-1') + why('bb-2')))
  mesh.run(60_000)
  t.is(mesh.bulkBytes(), 0)
  mesh.budget(1e12)
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0, 120_000)
})
