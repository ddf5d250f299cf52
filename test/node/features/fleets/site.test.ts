/** What a site does with its fleet, in a simulated mesh. A simulated guest counts on its first disk, so that is the data disk. */
import test from 'ava'
import { revisionsOf } from '../../../../node/features/fleets/revisions.ts'
import { fleetAt } from '../../../../node/state/fleets/site-fleets.ts'
import { merged } from '../../../../node/features/fleets/rules/local-changes.ts'
import { ORDERS } from '../../../../node/features/fleets/rules/orders.ts'
import { specOf, writeSpec } from '../../../../node/vm/spec/stored-spec.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'
import { publish } from './publish.ts'
import type { FleetSite } from '../../../../node/rpc/operations/fleet-sites.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { failed } from '../../../../protocols/outcome.ts'
import { waitFor } from '../../../../node/base/routine.ts'
import { long } from '../../../tier.ts'
import { showFleets } from '../../../../node/features/fleets/views.ts'

type More = { vm?: object; update?: object; count?: unknown; locked?: string[] }

class Shop extends Mesh {
  /** Whose copy of the site's log is read. */
  at = 'bb-1'

  constructor(peers = 1) {
    super([1, peers])
    this.equip()
    for (const name of ['next', 'broken'])
      this.ask('aa-1', 'image.import', { name, path: `${name}.raw`, format: 'raw' })
    this.run(2_000)
  }

  offer(image: string, { vm = {}, update = {}, ...rest }: More = {}) {
    const template = {
      fleet: 'till',
      vm: { memory: '256MiB', disks: [{ image: 'base' }, { image, replace: true }], ...vm },
      update: { checks: ['selftest'], deadline: '10s', bake: '3s', ...update },
      ...rest,
    }
    return publish(this, { template, sites: { bb: { values: { name: 'bb' }, wave: 1 } } })
  }

  rollOut(image: string, more?: More) {
    const { number } = this.offer(image, more)
    this.reports('current', number)
    this.ends('stable')
  }

  get state() {
    return this.context(this.at).agreement.site.state
  }

  get report() {
    return fleetAt(this.state, 'till').head.report
  }

  reports(state: string, target: number, ms = 90_000) {
    for (let waited = 0; this.report?.state !== state || this.report.target !== target; waited += 100) {
      if (waited > ms) throw new Error(`not ${state} with ${target}: ${JSON.stringify(this.show())}`)
      this.run(100)
    }
  }

  ends(end: string) {
    this.until(
      end,
      () => this.context('aa-1').agreement.mesh.state.fleets?.['till']?.revisions.at(-1)?.end === end,
      90_000,
    )
  }

  named(name = 'till') {
    return Object.values(this.state.vms).find((vm) => vm.name === name)!
  }

  system(name?: string) {
    const { host, id } = this.named(name)
    const { image } = this.host(this.state.hosts[host]!.name).disks.stateOf(id)![1]!
    return Object.values(this.context('aa-1').agreement.site.state.images).find(
      (each) => each.image === image,
    )?.name
  }

  set(changes: object) {
    return this.answer(this.at, 'vm.set', { name: 'till', changes, dryRun: false })
  }

  show() {
    return this.value<FleetSite>('aa-1', 'fleet.site', { name: 'till', site: 'bb' })
  }

  order(order: string) {
    return this.value<FleetSite>('aa-1', 'fleet.order', { name: 'till', site: 'bb', order, dryRun: false })
  }

  power(verb: string, name = 'till') {
    this.value(this.at, `vm.${verb}`, { name, ...(verb === 'stop' && { kill: false }) })
  }
}

test('fleet status counts the VMs that run', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  for (const [method, running] of [
    ['vm.pause', 0],
    ['vm.resume', 1],
  ] as const) {
    shop.ask('bb-1', method, { name: 'till' })
    shop.run(15_000)
    t.like(showFleets(shop.context('aa-1')), [{ sites: [{ running }] }])
  }
})

long('fleet status counts the VMs of its own quiet site, and those of a site that is cut off', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  shop.run(120_000)
  t.like(showFleets(shop.context('bb-1')), [{ sites: [{ running: 1 }] }])
  shop.host('bb-1').kill()
  shop.run(120_000)
  t.like(showFleets(shop.context('aa-1')), [{ sites: [{ contact: 'cut-off', running: 1 }] }])
})

long('a VM that came back under a new id is named for adoption, and its MAC address is no change', (t) => {
  const shop = new Shop()
  const vm = { nics: [{ kind: 'user' }] }
  shop.rollOut('base', { vm })
  const nics = [{ kind: 'user', mac: '52:54:9a:01:02:03' }]
  const spec = { ...specOf(shop.named()), disks: [{ image: 'base' }, { image: 'base' }], nics }
  shop.value('bb-1', 'vm.delete', { name: 'till', force: false })
  shop.until('the deletion', () => shop.named() === undefined, 90_000)
  shop.value('aa-1', 'vm.create', { spec, site: 'bb', start: true, dryRun: false })
  shop.run(15_000)
  t.like(shop.problems('aa-1'), [{ next: 'godwit fleet adopt till --site bb'.split(' ') }])
  t.deepEqual(shop.order('adopt').changes, [])
  shop.rollOut('next', { vm: { nics: [{ kind: 'user', forwards: ['8080:80'] }] } })
  t.like(specOf(shop.named()).nics, [{ ...nics[0], forwards: ['8080:80'] }])
  t.deepEqual([shop.show().changes, shop.show().why], [[], ''])
})

test('a good, a broken and a good revision keep the data disk and what the staff have changed', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  const { id } = shop.named()
  shop.run(20_000)
  const { count } = shop.guests()[0]!
  t.true(shop.set({ memoryMiB: 1024 }).ok)

  shop.offer('broken', { vm: { cpus: 2 } })
  shop.ends('withdrawn')
  shop.reports('current', 1)
  t.is(shop.system(), 'base')
  t.like(specOf(shop.named()), { cpus: 1, memoryMiB: 1024 })
  t.regex(shop.show().failed, /^revision 2: till: command 1/)

  shop.rollOut('next', { vm: { cpus: 2, memory: '512MiB' } })
  t.is(shop.system(), 'next')
  t.like(specOf(shop.named()), { cpus: 2, memoryMiB: 1024 })
  t.true(shop.guests()[0]!.count > count && shop.guests()[0]!.vm === id)
  t.deepEqual(shop.show().changes, [{ vm: 'till', key: 'memoryMiB', site: 1024, files: 512, conflict: true }])
  t.deepEqual(
    shop
      .context('bb-1')
      .points.holdings.of(id)
      .flatMap(({ point }) => point.description ?? []),
    ['before revision 2', 'revision 2, which has failed', 'before revision 3'],
  )

  // Other checks pass the revision that has failed.
  shop.rollOut('broken', { vm: { cpus: 2 }, update: { checks: [] } })
  shop.run(3_000)
  t.like(shop.show(), { state: 'current', failed: '' })

  // The files have the same value for a while.
  shop.rollOut('next', { vm: { memory: '1GiB' } })
  shop.rollOut('next')
  t.is(specOf(shop.named()).memoryMiB, 1024)
  t.deepEqual(shop.order('reset').changes, [])
  t.is(specOf(shop.named()).memoryMiB, 256)

  t.true(shop.set({ cpus: 3 }).ok)
  shop.rollOut('next', { locked: ['cpus'] })
  t.is(specOf(shop.named()).cpus, 1)
  t.like(shop.set({ cpus: 3 }), { failure: { why: 'fleet till locks cpus of till' } })
  t.like(shop.set({ barred: 'sold' }), { failure: { why: 'fleet till locks barred of till' } })
})

test("a fleet's rule decides what its VM inherits", (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  shop.value('bb-1', 'site.protect', { changes: { replicas: ['aa'] } })
  shop.value('bb-1', 'vm.protect', { name: 'till', changes: { keep: '9d' } })
  t.deepEqual(specOf(shop.named()).protect, { inherit: true, keep: '9d' })
  shop.rollOut('base', { vm: { protect: { every: '1h' } } })
  t.deepEqual(specOf(shop.named()).protect, { every: '1h', keep: '9d' })
})

for (const [what, memoryMiB, change] of [
  ["a change to the revision's value", 512, (shop: Shop) => shop.set({ memoryMiB: 512 })],
  ['that change and a reset', 512, (shop: Shop) => [shop.set({ memoryMiB: 512 }), shop.order('reset')]],
  ['a reset', 256, (shop: Shop) => shop.order('reset')],
] as const)
  long(`${what} during an update outlasts the way back`, (t) => {
    const shop = new Shop()
    shop.rollOut('base')
    t.true(shop.set({ memoryMiB: 1024 }).ok)
    shop.offer('broken', { vm: { cpus: 2, memory: '512MiB' } })
    shop.until('the update', () => specOf(shop.named()).cpus === 2)
    shop.run(3_000)
    change(shop)
    t.like(specOf(shop.named()), { cpus: 2, memoryMiB: 512 })
    shop.ends('withdrawn')
    shop.reports('current', 1)
    t.like(specOf(shop.named()), { cpus: 1, memoryMiB })
  })

test('status names a VM that is held before it has passed its checks', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  shop.offer('broken')
  shop.until('the update', () => shop.system() === 'broken', 30_000)
  shop.order('hold')
  const problems = () =>
    shop.value<StatusView>('aa-1', 'status', {}).problems.filter(({ kind }) => kind === 'unproven-vm')
  shop.until('the problem', () => problems().length > 0, 60_000)
  t.deepEqual(problems()[0]?.next, ['godwit', 'fleet', 'resume', 'till', '--site', 'bb'])
  shop.order('resume')
  shop.until('the way back', () => shop.system() === 'base', 60_000)
})

test('a VM that is held, stopped, deleted, released or pruned', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  shop.order('hold')
  shop.offer('next')
  shop.reports('held', 2)
  shop.power('stop')
  t.is(shop.system(), 'base')
  shop.order('resume')
  shop.reports('stopped', 2)
  t.deepEqual([shop.system(), shop.guests()], ['next', []])
  shop.power('start')
  shop.reports('current', 2)

  shop.value('bb-1', 'vm.delete', { name: 'till', force: false })
  shop.reports('left', 2)
  shop.order('reset')
  shop.reports('current', 2)

  const move = () => shop.answer('bb-1', 'vm.forecast', { name: 'till', to: 'aa-1', mode: 'cold' })
  t.like(move(), { failure: { why: 'fleet till keeps it at its site' } })
  t.is(shop.order('release').state, 'left')
  t.true(move().ok)
  shop.order('adopt')

  const prune = () => publish(shop, { template: {}, sites: {}, pruned: { bb: { wave: 1 } } }).number
  shop.host('bb-1').hypervisor.hangGuest(shop.named().id)
  shop.reports('pruned', prune())
  t.deepEqual([shop.system(), shop.guests()], ['next', []])
  shop.ends('stable')
  shop.rollOut('next')
  t.true(shop.set({ cpus: 2 }).ok)
  shop.reports('pruned', prune())
  t.regex(shop.show().why, /released to the site/)
  t.like(shop.show().vms[0], { phase: 'released', wanted: 'running' })
})

test("a site's own VM of that name is left alone until it is adopted, and no data disk is replaced", (t) => {
  const shop = new Shop()
  const spec = { ...specNamed('till'), cpus: 2, disks: [{ image: 'base' }, { image: 'base' }] }
  const { id } = shop.value<{ id: string }>('aa-1', 'vm.create', {
    spec,
    site: 'bb',
    start: true,
    dryRun: false,
  })
  shop.offer('next')
  shop.reports('blocked', 1)
  t.regex(shop.show().why, /fleet adopt/)
  shop.order('adopt')
  shop.reports('current', 1)
  t.deepEqual([shop.named().id, shop.system(), specOf(shop.named()).cpus], [id, 'next', 2])
  shop.ends('stable')
  shop.offer('next', { vm: { disks: [{ image: 'next', replace: true }, { image: 'next' }] } })
  shop.reports('blocked', 2)
  t.regex(shop.show().why, /disk 0 of till is no system disk/)
})

test('several VMs are updated in turn, and follow the load and the hours', (t) => {
  const shop = new Shop()
  shop.rollOut('base', { count: 3 })
  let fewest = 3
  shop.offer('next', { count: 3 })
  const isDone = () => {
    fewest = Math.min(fewest, shop.guests().length)
    return shop.report?.revision === 2 && shop.report.state === 'current'
  }
  shop.until('all are updated', isDone, 90_000)
  t.deepEqual([fewest, shop.system('till-3')], [2, 'next'])
  shop.ends('stable')

  const minute = shop.context('bb-1').config.limits.wallTime(shop.context('bb-1').ports.clock.wallMs()).minute
  const time = (later: number) => new Date((minute + later) * 60_000).toISOString().slice(11, 16)
  // A simulated guest is busy for a twentieth of the time.
  const count = { min: 1, max: 3, cpu: '3%', hours: `${time(2)}-${time(60)}` }
  shop.offer('base', { count, update: { window: `${time(600)}-${time(660)}` } })
  shop.reports('waiting', 3)
  shop.run(5_000)
  t.deepEqual([shop.guests().length, shop.system()], [1, 'next'])
  shop.until('the load starts another', () => shop.guests().length === 2, 200_000)
})

test('a site that cannot fetch a revision says so, and takes it later', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  const revisions = revisionsOf(shop.context('bb-1'))
  const bytes = revisions.bytes.bind(revisions)
  revisions.bytes = () => waitFor((done) => done(failed({ code: 'USAGE', why: 'no room' })))
  shop.offer('next')
  shop.reports('blocked', 2)
  t.regex(shop.show().why, /cannot fetch the revision: no room/)
  revisions.bytes = bytes
  shop.reports('current', 2)
})

test('an update ends although the peer is killed after every entry', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  shop.offer('next')
  const version = () => fleetAt(shop.state, 'till').version
  for (
    let kills = 0;
    kills < 30 && !(shop.report?.revision === 2 && shop.report.state === 'current');
    kills++
  ) {
    const before = version()
    shop.until('an entry', () => version() > before, 90_000)
    shop.run(20)
    shop.host('bb-1').kill()
    shop.host('bb-1').start()
    shop.until('it is ready', () => shop.host('bb-1').node?.ready() === true)
  }
  t.like(shop.report, { revision: 2, state: 'current' })
  t.deepEqual([shop.system(), shop.guests().length], ['next', 1])
})

long('an armed VM is updated, is armed again, and fails over with its new disk', (t) => {
  const shop = new Shop(3)
  const vm = { failover: 'automatic', protect: { rpo: '0' } }
  const isArmed = () => shop.named().pair?.state === 'armed'
  shop.rollOut('base', { vm })
  shop.until('armed', isArmed, 200_000)
  shop.rollOut('next', { vm })
  shop.until('armed again', isArmed, 200_000)
  const { host, id, pair } = shop.named()
  shop.at = shop.state.hosts[pair!.standby!]!.name
  shop.host(shop.state.hosts[host]!.name).cutPower()
  shop.until('it runs at its standby', () => shop.whereRuns(id)[0] === shop.at, 90_000)
  t.is(shop.system(), 'next')
})

test('a system disk whose update a recovered log has lost is still replaced', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  const vm = shop.named()
  const fleet = fleetAt(shop.state, 'till')
  const member = { ...fleet.members[0]!, phase: 'stuck' as const }
  const own = specOf(vm)
  const updated = { ...own, disks: own.disks.with(1, { ...own.disks[1]!, image: 'f'.repeat(64) }) }
  t.true(merged(member, updated, updated, [1], []).ok)
  t.false(merged(member, updated, own, [1], []).ok)
  const site = { ...shop.state, vms: { [vm.id]: { ...vm, spec: writeSpec(updated) } } }
  t.like(ORDERS.resume(site, { ...fleet, members: [member] }), { value: { member: { has: { digest: '' } } } })
})

test('a VM that stays stuck gets new system disks from an order that has nothing else to do', (t) => {
  const shop = new Shop()
  shop.rollOut('base')
  const fleet = fleetAt(shop.state, 'till')
  const stuck = { ...fleet, members: [{ ...fleet.members[0]!, phase: 'stuck' as const }] }
  t.like(ORDERS.resume(shop.state, stuck, '', true), {
    value: { member: { has: { digest: '', userDataDigest: '' } } },
  })
  // Its staff may have repaired it during the hold that the same order has ended.
  t.deepEqual(ORDERS.resume(shop.state, stuck, '', false), { ok: true, value: undefined })
})

test('disks say what they are, and an older system disk that has come back is updated again', (t) => {
  const shop = new Shop()
  const more = (image: string): More => ({
    vm: { disks: [{ image: 'base' }, { image, replace: true }, { volume: 'sales', size: '1MiB' }] },
  })
  const host = shop.host('bb-1')
  shop.rollOut('base', more('base'))
  const { id } = shop.named()
  t.deepEqual(host.disks.labelsOf(id), [
    undefined,
    { fleet: 'till', revision: 1, renewal: '' },
    { volume: 'sales' },
  ])
  const backup = host.disks.shelf.vms.get(id)!.map((disk) => ({ ...disk }))
  shop.rollOut('next', more('next'))
  t.like(host.disks.labelsOf(id)[1], { revision: 2 })
  shop.power('stop')
  shop.order('hold')
  host.disks.shelf.vms.set(id, backup)
  shop.until('the site reports the revision on the label', () => shop.report?.revision === 1, 90_000)
  shop.order('resume')
  shop.until('the update', () => shop.system() === 'next')
  shop.run(5_000)
  t.like(host.disks.labelsOf(id)[1], { revision: 2 })
})

/** Lets a host of the shop miss a change, and then recovers the site's log from that host. */
function lose(shop: Shop, change: () => void): void {
  shop.at = shop.whereRuns(shop.named().id)[0]!
  const lagging = shop.host(shop.at === 'bb-3' ? 'bb-2' : 'bb-3')
  lagging.kill()
  shop.run(5_000)
  change()
  lagging.recover('site/bb', () => lagging.start())
  shop.until(
    'all hosts have reported',
    () => Object.keys(shop.state.recovery?.unheard ?? [0]).length === 0,
    90_000,
  )
  shop.run(15_000)
}

test('a log that has lost an update learns it from the host, and the guest runs on', (t) => {
  const shop = new Shop(3)
  shop.rollOut('base')
  const boots = (): number => shop.world.trace.filter((line) => line.includes('runs under')).length
  lose(shop, () => {
    shop.rollOut('next', { vm: { cpus: 2 } })
    shop.world.trace.length = 0
  })
  t.like(shop.report, { state: 'current', revision: 2, changes: undefined })
  t.deepEqual([shop.system(), specOf(shop.named()).cpus, boots()], ['next', 2, 0])
})

test('a log that has lost a deletion learns it from the host, and the volume is free under its name', (t) => {
  const shop = new Shop(3)
  shop.rollOut('base', {
    vm: { disks: [{ image: 'base' }, { image: 'base', replace: true }, { volume: 'sales', size: '1MiB' }] },
  })
  let volumes: unknown
  lose(shop, () => {
    shop.context(shop.at).agreement.proposeSite({ kind: 'vm-delete', vm: shop.named().id }, () => {})
    shop.until('it is gone', () => shop.named() === undefined)
    // A host reports no terms of a deletion, so the recovered log does not know which VM has freed the volume.
    volumes = shop.state.volumes?.map(({ freedBy: _freedBy, ...volume }) => structuredClone(volume))
  })
  t.deepEqual(Object.keys(shop.state.vms), [])
  t.deepEqual<unknown, unknown>(shop.state.volumes, volumes)
})

test('a VM that was released from its fleet stays released when the log loses that', (t) => {
  const shop = new Shop(3)
  shop.rollOut('base')
  lose(shop, () => {
    shop.order('release')
    shop.run(2_000)
  })
  t.like(fleetAt(shop.state, 'till').members, [{ phase: 'released' }])
})
