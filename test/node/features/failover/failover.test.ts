/** An armed VM in a site of three, when hosts, peers and cables fail. */
import test from 'ava'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const site = (): PairMesh => new PairMesh([3], 3)

test('the standby takes the VM of a host without power, which becomes the standby when it returns', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.run(2_000)
  const count = mesh.count(id)
  mesh.host('aa-1').cutPower()
  const ms = mesh.until('it runs again', () => mesh.whereRuns(id).length > 0)
  t.true(ms > 10_000 && ms < 12_000, `${ms} ms`)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  t.true(mesh.count(id) >= count)
  mesh.host('aa-1').start()
  mesh.untilCopy('aa-2', id, 'armed')
  t.like(mesh.copy('aa-2', id), { at: 'aa-1' })
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  t.is(mesh.host('aa-1').disks.keptCopies().length, 1)
})

long('a guest whose host is cut off is frozen before the standby takes the VM', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.unplug('aa-1')
  t.true(mesh.until('it is frozen', () => mesh.whereRuns(id).length === 0) <= 8_000)
  mesh.until('it runs again', () => mesh.whereRuns(id).length > 0)
  mesh.cluster.network.heal()
  mesh.untilCopy('aa-2', id, 'armed')
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
})

long('a guest goes on within 3 s when its standby dies, and is armed again when that returns', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.host('aa-2').cutPower()
  t.true(mesh.longestStall(id, 15_000) < 3_000)
  t.like(mesh.copy('aa-1', id), { state: 'out-of-sync' })
  mesh.host('aa-2').start()
  mesh.untilCopy('aa-1', id, 'armed')
})

long('another host gets the copy when the standby stays away', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2', 'manual')
  mesh.host('aa-2').cutPower()
  mesh.run(290_000)
  mesh.untilCopy('aa-1', id, 'in-sync')
  t.like(mesh.copy('aa-1', id), { at: 'aa-3' })
})

long('a restart of any peer, and a crash of 5 s, stop no guest', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  for (const name of ['aa-1', 'aa-2', 'aa-3']) {
    mesh.host(name).kill()
    t.true(mesh.longestStall(id, 5_000) <= 200, name)
    mesh.host(name).start()
    t.true(mesh.longestStall(id, 20_000) <= 200, name)
    mesh.untilCopy('aa-1', id, 'armed')
    mesh.host(name).stop(() => {})
    t.true(mesh.longestStall(id, 60_000) <= 200, name)
    mesh.host(name).start()
    mesh.untilCopy('aa-1', id, 'armed')
    t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  }
})

long('an armed VM waits without a majority, also after a boot, until an operator forces it', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).cutPower()
  mesh.run(9_000)
  t.deepEqual(mesh.whereRuns(id), [])
  mesh.reboot('aa-1')
  mesh.run(20_000)
  t.deepEqual(mesh.whereRuns(id), [])
  t.regex(mesh.context('aa-1').vms.view(id)?.why ?? '', /waits for a majority/)
  mesh.context('aa-1').pairs.host.force(id, (outcome) => t.true(outcome.ok))
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).start()
  mesh.untilCopy('aa-1', id, 'armed')
})

long('an armed VM moves to its standby and to another host, and is armed again', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  for (const [from, to, mode] of [
    ['aa-1', 'aa-2', 'live'],
    ['aa-2', 'aa-3', 'cold'],
  ] as const) {
    mesh.done(from, 'vm.move', { name: 'web', to, mode })
    mesh.untilCopy(to, id, 'armed')
    t.deepEqual(mesh.whereRuns(id), [to])
  }
})

long('the copy is deleted when its rule ends', (t) => {
  const mesh = site()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.value('aa-3', 'vm.set', { name: 'web', changes: { protect: null, failover: 'manual' }, dryRun: false })
  mesh.until('it is gone', () => mesh.context('aa-2').pairs.copies.of(id) === undefined)
  t.is(mesh.copy('aa-1', id), undefined)
  t.is(mesh.vm('aa-3', id)?.pair?.standby, undefined)
})
