/** `failover: site` on simulated peers: when a VM is armed, what operators are told, and what a lease holds up. */
import test from 'ava'
import { Runner } from '../../../../node/base/routine.ts'
import { proposeMesh } from '../../../../node/toolkit/logs.ts'
import { priceOfSiteFailover } from '../../../../node/vm/protection/site-failover.ts'
import { SITE_LEASE_MS } from '../../../../protocols/limits.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { protect, Sites } from './sites.ts'

test('a site that is cut off freezes its armed VMs and no others, and the holder starts them in order', (t) => {
  const mesh = new Sites()
  const till = mesh.add('till', { failover: 'manual' })
  const db = mesh.armed('db')
  const web = mesh.armed('web', { dependsOn: ['db'] })
  mesh.run(5_000)
  mesh.cluster.network.cutSite('aa')
  const frozenMs = mesh.until('db is frozen', () => mesh.whereRuns(db).length === 0, 40_000)
  t.true(frozenMs >= 24_000 && frozenMs <= 30_000, `${frozenMs}`)
  mesh.run(3_000)
  t.regex(mesh.problemText('aa-1', 'cut-off-vm'), /neither bb\/bb-1 nor a majority of the mesh/)
  t.regex(
    mesh.problemText('aa-1', 'own-line'),
    /Its VMs run on, except those that another site may take over/,
  )
  t.regex(mesh.problemText('bb-1', 'cut-off-site'), /db and web are armed, so bb\/bb-1 takes them over/)
  t.like(mesh.typed('bb-1', 'vm.failover.plan', { name: 'aa/db' }), { failure: { code: 'FAILOVER_DUE' } })
  mesh.until('web runs at the holder', () => mesh.whereRuns(web).join() === 'bb-1')
  t.deepEqual([mesh.whereRuns(db), mesh.whereRuns(till)], [['bb-1'], ['aa-1']])
  t.regex(
    mesh.problemText('bb-1', 'recovered-site'),
    /aa has stopped renewing the lease: .* are frozen there/,
  )

  mesh.cluster.network.heal('aa')
  mesh.untilMark(db, 'armed', 'bb-1')
  t.is(mesh.mark(db, 'bb-1')?.at, 'aa/aa-1')
  t.regex(mesh.problemText('bb-1', 'recovered-site'), /and up to 30 s more unless aa lost power\. aa is back/)
  t.true(mesh.points('bb-1', 'db').some(({ cause, holders }) => cause === 'kept' && holders.includes('aa-1')))
  const events = JSON.stringify(mesh.value('aa-1', 'events', { limit: 500 }))
  t.regex(events, /db ended: killed, because it is placed elsewhere under 2\.1/)
})

test('a takeover that does not happen is a problem at every site that has the majority', async (t) => {
  const mesh = new Sites([1, 1, 1], { memoryMiB: 1_024 })
  const id = mesh.armed('web', { memoryMiB: 640 })
  mesh.done('bb-1', 'image.pull', { name: 'base' })
  mesh.cluster.network.cutSite('aa')
  mesh.run(11_000)
  const spec = { ...specNamed('filler'), memoryMiB: 640 }
  mesh.value('bb-1', 'vm.create', { spec, host: 'bb-1' })
  const hasProblem = (at: string): boolean => mesh.problemText(at, 'overdue-takeover') !== ''
  mesh.run(60_000)
  t.false(hasProblem('bb-1'))
  mesh.run(90_000)
  t.regex(
    mesh.problemText('bb-1', 'overdue-takeover'),
    /^web at aa has not been taken over.*has failed to start it.*memory/,
  )
  t.regex(mesh.problemText('cc-1', 'overdue-takeover'), /bb\/bb-1, has not started it/)
  t.false(hasProblem('aa-1'))
  const advised = mesh.problems('cc-1').map(({ next }) => next.join(' '))
  t.true(advised.includes('godwit site recover aa --to bb --dry-run'))
  const { err, out } = await mesh.commandLine('site recover aa --to bb --dry-run', 'cc-1')
  t.regex(out + err, /web .*memory/)

  // After these restarts no peer has the report of the lost site. Only the holder still knows the VM's name.
  for (const name of ['bb-1', 'cc-1']) mesh.host(name).cutPower()
  for (const name of ['bb-1', 'cc-1']) mesh.host(name).start()
  mesh.run(150_000)
  t.regex(mesh.problemText('bb-1', 'overdue-takeover'), /^web at aa has not been taken over.*memory/)
  t.true(mesh.problemText('cc-1', 'overdue-takeover').startsWith(`${id} at aa has not been taken over`))
  mesh.value('bb-1', 'vm.delete', { name: 'filler' })
  mesh.until('the holder runs it', () => mesh.whereRuns(id).join() === 'bb-1', 60_000)
  t.false(hasProblem('bb-1'))
})

test('a VM that is disarmed while its site is silent is no longer said to be taken over', (t) => {
  const mesh = new Sites()
  const id = mesh.armed('web')
  mesh.run(5_000)
  mesh.cluster.network.cutSite('aa')
  mesh.run(20_000)
  t.regex(mesh.problemText('cc-1', 'cut-off-site'), /web is armed/)
  // A holder disarms its VMs when its peer stops in an orderly way.
  const holder = mesh.host('bb-1')
  holder.stop(() => holder.start())
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(id), [])
  t.like(mesh.value('cc-1', 'vm.list', {}), [{ siteFailover: { state: 'unarmed', at: 'bb/bb-1' } }])
  t.regex(mesh.problemText('cc-1', 'cut-off-site'), /^Site aa is cut off/)
  t.notRegex(mesh.problemText('cc-1', 'cut-off-site'), /is armed/)
})

test('only the sites of a lease may disarm it, and the repeats of a refused proposal are logged once', (t) => {
  const mesh = new Sites()
  const vm = mesh.armed('web')
  const context = mesh.context('cc-1')
  const { epoch, n } = mesh.context('aa-1').agreement.mesh.state.armings![vm]!
  let outcome: unknown
  const command = { kind: 'lease-disarm', vm, epoch, n } as const
  new Runner(context.ports.clock).run(proposeMesh(context, command), (ended) => (outcome = ended))
  mesh.until('it is refused', () => outcome !== undefined)
  t.like(outcome, { ok: false })
  t.is(mesh.mark(vm)?.state, 'armed')
  const events = ['aa-1', 'bb-1'].flatMap((name) => mesh.value<object[]>(name, 'events', { limit: 500 }))
  const refusals = events
    .map((event) => JSON.stringify(event))
    .filter((line) => /lease-disarm.*refused/.test(line))
  t.is(new Set(refusals).size, 1)
})

test('the stated price has the length of the lease', (t) => {
  t.regex(
    priceOfSiteFailover('web', '1m'),
    new RegExp(`frozen ${SITE_LEASE_MS / 1_000} s after its site is cut off`),
  )
})

test('a mesh that would lose its majority with the site arms nothing, and says what to add', (t) => {
  const mesh = new Sites([2, 1])
  const id = mesh.add('web')
  mesh.run(45_000)
  t.like(mesh.mark(id), { state: 'unarmed', why: 'the mesh has no majority without aa' })
  t.regex(mesh.problemText('aa-1', 'no-site-failover'), /Add a host at a third site/)
  mesh.cluster.network.cutSite('aa')
  t.true(mesh.longestStall(id, 45_000) < 500)
})

test('a rule without a replica at another trusted site is refused, and so is the end of that replica', (t) => {
  const mesh = new Sites([2, 1, 1])
  const whyOf = (outcome: { ok: boolean }): string => JSON.stringify(outcome)
  t.regex(whyOf(mesh.try('web', { protect: {} })), /would have no replica at another site/)
  t.regex(
    whyOf(mesh.try('web', { protect: { replicas: ['aa-2'] } })),
    /would have no replica at another site/,
  )
  t.throws(() => mesh.try('web', { policy: 'pinned' }), { message: /which policy pinned forbids/ })
  mesh.add('web')
  t.regex(whyOf(mesh.typed('aa-1', 'vm.protect', { name: 'web', reset: 'off' })), /--failover manual/)
  mesh.value('aa-1', 'site.limit', { name: 'aa', dryRun: false, undo: false })
  t.regex(whyOf(mesh.try('db')), /aa is a limited site/)
})

test('a holder arms only the VMs that it has room for together, and disarms a VM whose room is gone', (t) => {
  const mesh = new Sites([2, 1, 1], { memoryMiB: 1_024 })
  const first = mesh.armed('first', { memoryMiB: 640 })
  const second = mesh.add('second', { memoryMiB: 640 }, 'aa-2')
  mesh.run(20_000)
  t.regex(mesh.mark(second, 'aa-2')?.why ?? '', /^bb\/bb-1 could not start /)
  t.is(mesh.mark(first)?.state, 'armed')
  mesh.done('aa-1', 'vm.move', { name: 'second', to: 'bb-1' })
  mesh.untilMark(first, 'unarmed')
  mesh.run(20_000)
  t.regex(mesh.mark(first)?.why ?? '', /^bb\/bb-1 could not start it: .*memory/)
})

test('a takeover that keeps failing does not end the checks of the other VMs of its site', (t) => {
  const mesh = new Sites([3, 1, 1], { memoryMiB: 1_024 })
  const web = mesh.armed('web', { memoryMiB: 256 })
  const db = mesh.add('db', { memoryMiB: 256 }, 'aa-3')
  mesh.untilMark(db, 'armed', 'aa-3')
  mesh.done('bb-1', 'image.pull', { name: 'base' })
  mesh.host('aa-3').cutPower()
  mesh.run(11_000)
  mesh.value('bb-1', 'vm.create', { spec: { ...specNamed('filler'), memoryMiB: 896 }, host: 'bb-1' })
  t.true(mesh.until('web is disarmed', () => mesh.mark(web)?.state === 'unarmed', 60_000) <= 33_000)
  mesh.value('bb-1', 'vm.delete', { name: 'filler' })
  mesh.until('db, which has stayed armed, runs', () => mesh.whereRuns(db).join() === 'bb-1', 90_000)
})

test('a VM whose replica is late is disarmed, and runs on when its site is cut off', (t) => {
  const mesh = new Sites()
  const id = mesh.armed('web')
  mesh.host('bb-1').fillDisk()
  mesh.untilMark(id, 'unarmed')
  mesh.cluster.network.cutSite('aa')
  t.true(mesh.longestStall(id, 60_000) < 500)
})

test('a holder whose disk is full disarms its VMs long before their replicas are late', (t) => {
  const mesh = new Sites()
  const id = mesh.armed('web', { protect: { ...protect, rpo: '10m' } })
  mesh.host('bb-1').fillDisk()
  t.true(mesh.until('web is disarmed', () => mesh.mark(id)?.state === 'unarmed', 60_000) <= 7_000)
})

test('a command that ends the failover, or stops the VM, says so if the VM stays armed', async (t) => {
  const mesh = new Sites()
  const ids = ['web', 'db', 'mail', 'wiki'].map((name) => mesh.armed(name))
  for (const line of ['vm protect mail --failover manual --yes', 'vm stop wiki']) {
    const { code, err } = await mesh.commandLine(line)
    t.deepEqual([code, /armed/.test(err)], [0, false], err)
  }
  mesh.cluster.network.cutSite('aa')
  const manual = await mesh.commandLine('vm protect web --failover manual --yes')
  t.is(manual.code, 4)
  t.regex(manual.err, /web is still armed, because neither bb\/bb-1 nor a majority/)
  const stop = await mesh.commandLine('vm stop db')
  t.is(stop.code, 0)
  t.regex(stop.err, /warning: db is still armed/)
  mesh.run(40_000)
  t.deepEqual(
    ids.map((id) => mesh.whereRuns(id).join()),
    ['bb-1', 'bb-1', 'aa-1', ''],
  )
})

test('a copy of an armed VM is not frozen when its site is cut off', (t) => {
  const mesh = new Sites()
  mesh.armed('web')
  mesh.done('aa-1', 'vm.copy', { name: 'web', as: 'copy' })
  t.like(mesh.value('aa-1', 'vm.show', { name: 'copy' }), { spec: { failover: 'manual' } })
})

test('`status` advises `site return` only for a VM that a takeover has left away from home', (t) => {
  const mesh = new Sites()
  const id = mesh.armed('web')
  const adviceAfterLossOf = (site: string, holder: string): string | undefined => {
    mesh.cluster.network.cutSite(site)
    mesh.until('the holder runs it', () => mesh.whereRuns(id).join() === holder, 60_000)
    mesh.cluster.network.heal(site)
    mesh.untilMark(id, 'armed', holder)
    return JSON.stringify(mesh.problems(holder).find(({ kind }) => kind === 'recovered-site'))
  }
  t.regex(adviceAfterLossOf('aa', 'bb-1') ?? '', /"site","return","aa"/)
  t.regex(adviceAfterLossOf('bb', 'aa-1') ?? '', /"vm","points","aa\/web"/)
})

test('a VM at a healthy site is frozen without the holder and the majority, until an operator forces it', (t) => {
  const mesh = new Sites()
  const id = mesh.armed('web')
  for (const name of ['bb-1', 'cc-1']) mesh.host(name).cutPower()
  mesh.until('web is frozen', () => mesh.whereRuns(id).length === 0, 31_000)
  t.like(mesh.typed('aa-1', 'vm.start', { name: 'web' }), { failure: { code: 'VM_WAITS', isRemote: true } })
  t.true(mesh.typed('aa-1', 'vm.start', { name: 'web', force: true }).ok)
  mesh.reboot('aa-1')
  mesh.until('web runs after a reboot', () => mesh.whereRuns(id).length === 1)
})

test('a stopped VM and a deleted VM are not taken over', (t) => {
  const mesh = new Sites()
  const ids = [mesh.armed('stopped'), mesh.armed('deleted')]
  t.true(mesh.typed('aa-1', 'vm.stop', { name: 'stopped' }).ok)
  t.true(mesh.typed('aa-1', 'vm.delete', { name: 'deleted' }).ok)
  mesh.run(3_000)
  t.deepEqual(Object.keys(mesh.context('bb-1').agreement.mesh.state.armings ?? {}), ids.slice(0, 1))
  mesh.host('aa-1').cutPower()
  mesh.run(60_000)
  t.deepEqual(mesh.guests(), [])
})

test('with a standby too, the standby takes over a lost host, and the VM is armed for its site again', (t) => {
  const mesh = new Sites([3, 1, 1])
  const id = mesh.armed('web', { protect: { rpo: '0', replicas: ['aa-2', 'bb'], remoteRpo: '30s' } })
  mesh.untilCopy('aa-1', id, 'armed')
  mesh.host('aa-1').cutPower()
  t.true(mesh.until('the standby runs it', () => mesh.whereRuns(id).join() === 'aa-2', 35_000) < 25_000)
  mesh.untilMark(id, 'armed', 'aa-2')
})
