/** A rollout whose pilot, site bb, is restored, fails over or loses its leader. Site cc is in the second wave. */
import test from 'ava'
import { afterReplacement } from '../../../../node/features/fleets/rules/compare-disks.ts'
import { baseOf } from '../../../../node/features/fleets/rules/local-changes.ts'
import { fleetAt } from '../../../../node/state/fleets/site-fleets.ts'
import { SITE } from '../../../../node/state/site-machine.ts'
import type { SiteVm } from '../../../../node/state/site.ts'
import { slotted } from '../../../../node/vm/disk-slots.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import { specOf, writeSpec } from '../../../../node/vm/spec/stored-spec.ts'
import { must } from '../../../../protocols/outcome.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from '../failover/support.ts'
import { publish } from './publish.ts'

const REPLICATED = { protect: { replicas: ['bb'], rpo: '15m' } }

class Shops extends PairMesh {
  readonly #vm: object

  constructor(vm: object = {}) {
    super([1, 3, 1])
    this.#vm = vm
    this.equip()
    for (const name of ['next', 'broken'])
      this.ask('aa-1', 'image.import', { name, path: `${name}.raw`, format: 'raw' })
    this.run(2_000)
    this.offer('next')
    this.reach(() => this.end === 'stable')
    // Only its host has the system disk from here on.
    this.home.disks.shelf.vms.get(this.till.id)?.[1]?.written.set(9, Buffer.alloc(4_096, 'syslog'))
  }

  offer(image: string, more: object = {}): void {
    const vm = {
      memory: '256MiB',
      disks: [{ image: 'base' }, { image, replace: true }],
      ...this.#vm,
      ...more,
    }
    const sites = { bb: { values: { name: 'bb' }, wave: 1 }, cc: { values: { name: 'cc' }, wave: 2 } }
    const update = { checks: ['selftest'], deadline: '60s', bake: '10s' }
    publish(this, { template: { fleet: 'till', vm, update }, sites })
  }

  breakPilot(): void {
    this.offer('broken', { memory: '300MiB' })
    this.reach(() => this.runs('bb') === 'broken')
  }

  restoreNewest(): void {
    const point = this.points(this.at, 'bb/till', true).at(-1)?.id
    this.done(this.at, 'vm.restore', { name: 'bb/till', point })
  }

  failOver(): void {
    this.home.cutPower()
    this.run(40_000)
    this.done(this.at, 'vm.failover', { name: 'bb/till', force: true })
  }

  reach(holds: () => boolean, seconds = 300): void {
    for (let ms = 0; ms < 1_000 * seconds && !holds(); ms += 100) this.run(100)
    if (!holds()) throw new Error(`not ${String(holds)}: ${JSON.stringify(this.fleet.head.report)}`)
  }

  /** Once the rollout has ended, and the pilot is at rest. */
  result(): object {
    this.reach(() => this.end !== undefined && this.fleet.head.report?.state === 'current')
    const { changes = 0, revision } = this.fleet.head.report ?? {}
    return {
      bb: this.runs('bb'),
      cc: this.runs('cc'),
      revision,
      changes,
      memoryMiB: specOf(this.till).memoryMiB,
    }
  }

  get at() {
    return this.cluster.hostsOf('bb').find(({ running }) => running)?.terms.name ?? ''
  }
  get state() {
    return this.context(this.at).agreement.site.state
  }
  get fleet() {
    return fleetAt(this.state, 'till')
  }
  get till() {
    return Object.values(this.state.vms)[0] as SiteVm
  }
  get home() {
    return this.host(this.state.hosts[this.till.host]?.name ?? '')
  }
  get end() {
    return this.context('aa-1').agreement.mesh.state.fleets?.['till']?.revisions.at(-1)?.end
  }

  runs(site: string): 'broken' | 'good' | 'nothing' {
    const guest = this.guests().find(({ host }) => host.startsWith(site))
    if (guest === undefined) return 'nothing'
    return this.host(guest.host).disks.isBroken(guest.vm) ? 'broken' : 'good'
  }
}

const WITHDRAWN = { bb: 'good', cc: 'good', revision: 1, changes: 0, memoryMiB: 256 }

test('a restore during the checks fails the revision', (t) => {
  const shops = new Shops()
  shops.breakPilot()
  shops.restoreNewest()
  t.deepEqual(shops.result(), WITHDRAWN)
})

long('a restore fails a revision that has changed only the user data', (t) => {
  const shops = new Shops({ cloudInit: { userData: '#cloud-config\nhostname: one\n' } })
  shops.offer('next', { cloudInit: { userData: '#cloud-config\nhostname: two\n' } })
  shops.reach(() => shops.fleet.members[0]?.phase === 'baking')
  shops.restoreNewest()
  t.deepEqual(shops.result(), WITHDRAWN)
})

long('a pilot that fails over to a replica from before its update is tried again', (t) => {
  const shops = new Shops(REPLICATED)
  shops.breakPilot()
  shops.failOver()
  t.deepEqual(shops.result(), WITHDRAWN)
})

long('disks of an unknown revision do not become the way back from a candidate', (t) => {
  const shops = new Shops()
  const [member] = structuredClone(shops.fleet.members)
  const replaced = { isRestore: false, was: shops.till.spec }
  shops.breakPilot()
  const { systems } = shops.fleet.members[0]!
  const placed = { member: { ...member!, systems, replaced }, vm: shops.till }
  t.like(afterReplacement(shops.state, shops.fleet.head, placed, 'id'), {
    member: { phase: 'returning', has: { revision: 1 } },
  })
})

test('a pilot that fails over to a replica of an even earlier revision does not pass for the stable one', (t) => {
  const shops = new Shops(REPLICATED)
  const system = (): unknown => specOf(shops.till).disks[1]?.image
  shops.offer('base')
  shops.reach(() => shops.end === 'stable')
  const stable = system()
  shops.breakPilot()
  shops.failOver()
  t.not(system(), stable)
  t.deepEqual(shops.result(), { ...WITHDRAWN, revision: 2 })
  t.is(system(), stable)
})

long('a VM that fails over to a replica of an earlier revision gets the stable one again', (t) => {
  const shops = new Shops(REPLICATED)
  shops.offer('base', { memory: '300MiB' })
  shops.reach(() => shops.end === 'stable')
  shops.failOver()
  t.is(specOf(shops.till).memoryMiB, 256)
  shops.run(2_000)
  t.deepEqual(shops.result(), { ...WITHDRAWN, revision: 2, memoryMiB: 300 })
})

long('a local change outlasts a failover to a replica of an earlier revision', (t) => {
  const shops = new Shops(REPLICATED)
  shops.offer('base', { memory: '300MiB' })
  shops.reach(() => shops.end === 'stable')
  t.true(shops.typed(shops.at, 'vm.set', { name: 'bb/till', changes: { cpus: 2 } }).ok)
  shops.failOver()
  t.is(specOf(shops.till).memoryMiB, 256)
  shops.run(2_000)
  t.deepEqual(shops.result(), { ...WITHDRAWN, revision: 2, memoryMiB: 300, changes: 1 })
  t.is(specOf(shops.till).cpus, 2)
})

long('a local change that an update has noted outlasts a failover during the checks', (t) => {
  const shops = new Shops(REPLICATED)
  t.true(shops.typed(shops.at, 'vm.set', { name: 'bb/till', changes: { cpus: 2 } }).ok)
  shops.breakPilot()
  shops.failOver()
  t.deepEqual(shops.result(), { ...WITHDRAWN, changes: 1 })
  t.is(specOf(shops.till).cpus, 2)
})

test('a local change for which the new host has no room is dropped, and the others are kept', (t) => {
  const shops = new Shops()
  const [member] = structuredClone(shops.fleet.members)
  const was = writeSpec({ ...specOf(shops.till), cpus: 2, memoryMiB: 1024 ** 2 })
  const placed = { member: { ...member!, replaced: { isRestore: false, was } }, vm: shops.till }
  const { change, dropped } = afterReplacement(shops.state, shops.fleet.head, placed, 'id')
  t.like(specOf({ spec: change?.spec ?? '' }), { cpus: 2, memoryMiB: 256 })
  t.is(change?.seen.spec, shops.till.spec)
  t.like(dropped, [{ key: 'memoryMiB', site: 1024 ** 2, files: 256 }])
})

test('a disk that was removed while the VM was at another site stays a disk that the site has removed', (t) => {
  const shops = new Shops()
  const [member] = structuredClone(shops.fleet.members)
  const [removed, system] = slotted(specOf(shops.till))
  const spec = writeSpec({ ...specOf(shops.till), disks: [system!], removedDisks: [removed!] })
  const placed = { member: { ...member!, replaced: { isRestore: false } }, vm: { ...shops.till, spec } }
  const { member: after } = afterReplacement(shops.state, { ...shops.fleet.head, isHeld: true }, placed, 'id')
  t.is(baseOf(after!).disks.length, 2)
})

test('a disk of the files is not taken for another disk that the site has removed from its slot', (t) => {
  const shops = new Shops()
  const [member] = structuredClone(shops.fleet.members)
  const [, system] = slotted(specOf(shops.till))
  const removedDisks = [{ slot: 0, sizeMiB: 64 }]
  const spec = writeSpec({ ...specOf(shops.till), disks: [system!], removedDisks })
  const placed = { member: { ...member!, replaced: { isRestore: false } }, vm: { ...shops.till, spec } }
  const { member: after } = afterReplacement(shops.state, { ...shops.fleet.head, isHeld: true }, placed, 'id')
  // The record says that the VM has yet to get that disk, so the next update adds it.
  t.deepEqual([slotted(baseOf(after!)).map(({ slot }) => slot), after?.has.digest], [[1], ''])
})

test("a revision's new disk does not inherit the data of a removed disk in its slot", (t) => {
  const shops = new Shops()
  const set = (disks: object[]): void =>
    void must(shops.typed(shops.at, 'vm.set', { name: 'bb/till', changes: { disks } }))
  const restart = (): void => void must(shops.typed(shops.at, 'vm.restart', { name: 'bb/till' }))
  const shown = shops.value<{ spec: VmSpec }>(shops.at, 'vm.show', { name: 'bb/till' }).spec
  set([...shown.disks, { sizeMiB: 64 }])
  restart()
  shops.home.disks.shelf.vms.get(shops.till.id)?.[2]?.written.set(9, Buffer.alloc(4_096, 'scratch'))
  set(slotted(shown))
  shops.offer('next', { disks: [{ image: 'base' }, { image: 'next', replace: true }, { size: '64MiB' }] })
  shops.reach(() => ['blocked', 'baking'].includes(shops.fleet.head.report?.state ?? ''))
  t.regex(shops.fleet.head.report?.why ?? '', /keeps its removed disk 2 until its next start/)
  restart()
  shops.reach(() => shops.end === 'stable', 900)
  t.is(shops.home.disks.shelf.vms.get(shops.till.id)?.[2]?.written.has(9), false)
})

test('a change that is committed before the fleet has seen a failover is a local change', (t) => {
  const shops = new Shops()
  const state = structuredClone(shops.state)
  const { id, name } = shops.till
  const [member] = fleetAt(state, 'till').members
  member!.replaced = { isRestore: false, was: writeSpec({ ...specOf(shops.till), cpus: 2 }) }
  const spec = writeSpec({ ...specOf(shops.till), cpus: 3, memoryMiB: 320 })
  must(SITE.apply(state, { kind: 'vm-spec', vm: id, name, spec }))
  const entry = afterReplacement(state, shops.fleet.head, { member: member!, vm: state.vms[id]! }, 'id')
  t.like(specOf({ spec: entry.change?.spec ?? spec }), { cpus: 3, memoryMiB: 320 })
  t.like(baseOf(entry.member!), { cpus: 1, memoryMiB: 256 })
})

for (const cpus of [1, 3])
  test(`a change to ${cpus} CPUs right after a failover outlasts the site's earlier change`, (t) => {
    const shops = new Shops(REPLICATED)
    shops.offer('base', { memory: '300MiB' })
    shops.reach(() => shops.end === 'stable')
    must(shops.typed(shops.at, 'vm.set', { name: 'bb/till', changes: { cpus: 2 } }))
    shops.home.cutPower()
    shops.run(40_000)
    must(shops.typed(shops.at, 'vm.failover', { name: 'bb/till', force: true }))
    shops.until('the failover is recorded', () => shops.fleet.members[0]?.replaced !== undefined)
    must(shops.typed(shops.at, 'vm.set', { name: 'bb/till', changes: { cpus } }))
    shops.run(2_000)
    t.like(shops.result(), { revision: 2, memoryMiB: 300 })
    t.is(specOf(shops.till).cpus, cpus)
  })

long('an armed VM that fails over during its checks goes back without the snapshot of its lost host', (t) => {
  const shops = new Shops({ protect: { rpo: '0' }, failover: 'automatic' })
  shops.breakPilot()
  shops.untilCopy(shops.home.terms.name, shops.till.id, 'armed')
  shops.home.cutPower()
  t.deepEqual(shops.result(), WITHDRAWN)
})

long('a new leader counts on towards the deadline', (t) => {
  const shops = new Shops()
  shops.breakPilot()
  shops.run(50_000)
  const leader = shops.cluster
    .hostsOf('bb')
    .find(({ node }) => node?.context.agreement.site.role === 'leader')
  shops.reboot(leader?.terms.name ?? '')
  t.notThrows(() => shops.reach(() => shops.fleet.head.failed !== undefined, 35))
})

test('an update waits for another recovery point of its VM', (t) => {
  const shops = new Shops()
  const { vms } = shops.context(shops.home.terms.name)
  const capture = vms.capture.bind(vms)
  vms.capture = (...terms) => {
    vms.capture = capture
    shops.world.after(15_000, () => capture(...terms))
  }
  shops.typed(shops.at, 'vm.snapshot', { name: 'bb/till' })
  shops.offer('base')
  shops.reach(() => ['baking', 'blocked'].includes(shops.fleet.head.report?.state ?? ''))
  t.like(shops.fleet.head.report, { state: 'baking', revision: 2 })
})

test('the snapshot of disks that a restore has replaced has their revision', (t) => {
  const shops = new Shops()
  shops.done(shops.at, 'vm.snapshot', { name: 'bb/till' })
  shops.restoreNewest()
  const { holdings } = shops.context(shops.home.terms.name).points
  const replaced = holdings.of(shops.till.id).find(({ point }) => point.cause === 'replaced')
  t.is(replaced?.point.revision?.number, 1)
})
