/** "All is well" never stands over a VM that does not run, also at another site. */
import test from 'ava'
import { problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import { vmView } from '../../../../node/rpc/views.ts'
import { twinId } from '../../../../node/vm/twins.ts'
import { must } from '../../../../protocols/outcome.ts'
import { known, vmWith } from './examples.ts'
import { formed } from './shops.ts'

test('a VM that is wanted and does not run is a problem in every state', (t) => {
  for (const state of vmView.shape.state.options.filter((each) => each !== 'running'))
    for (const job of ['', 'a move'])
      for (const why of ['', 'frozen: its lease has ended'])
        for (const hostState of ['alive', 'asleep', 'removed'] as const) {
          const vm = { state, job, why, hostState }
          t.is(problemsOf(known(vmWith(vm))).length, 1, JSON.stringify(vm))
        }
})

test('no advice starts a VM beside its fork', (t) => {
  const base = known()
  const [first] = base.vms
  if (first === undefined) return t.fail()
  const id = (digit: string): string => `aaaaaaaa-${digit.repeat(26)}`
  const db = { ...first, id: id('1'), name: 'db' }
  const fork = { ...first, id: twinId(id('2'), db.id), name: 'fork' }
  const advice = (...vms: (typeof first)[]): string[] =>
    problemsOf({ ...base, vms }).map(({ next }) => next.slice(2).join(' ').replace(`${db.site}/`, ''))
  const off = { state: 'stopped', wanted: 'stopped' } as const
  t.deepEqual(advice({ ...db, hostState: 'removed' }, fork), ['delete db --force'])
  t.deepEqual(advice({ ...db, hostState: 'removed' }, { ...fork, ...off }), ['failover db --force'])
  t.deepEqual(advice({ ...db, state: 'failed', lacksDisks: { hasPoint: true } }, fork), ['delete db --force'])
  for (const state of ['stopped', 'failed'] as const) {
    t.deepEqual(advice({ ...db, state }, fork), ['stop db'])
    t.deepEqual(advice({ ...db, state }, { ...fork, ...off }), ['start db'])
  }
  const waiting = { ...first, state: 'stopped', cause: { code: 'awaits-vm', vm: 'db' } } as const
  t.deepEqual(advice(waiting, { ...db, ...off }, fork), ['stop fork'])
})

test('no advice moves a VM back to a host that has returned without its disks', (t) => {
  const at = '2026-11-21T11:40:00Z'
  const base = known(
    vmWith({ takeover: { from: known().peers[0]?.name ?? '', how: 'lease', at, stateAt: at } }),
  )
  const said = (peers: typeof base.peers): string =>
    JSON.stringify(problemsOf({ ...base, peers }).find(({ kind }) => kind === 'taken-over'))
  t.regex(said(base.peers), /are kept.*"move"/)
  t.notRegex(said(base.peers.map((peer) => ({ ...peer, unknownDisksFolder: '/disks' }))), /are kept|"move"/)
})

test('the office names a VM that waits for an operator, with the reason and the way out', (t) => {
  const { ask, host, pass, problems } = formed()
  host.cutPower()
  host.start(() => {})
  pass(30_000)
  t.like(problems(), [{ text: 'shop/till: autostart is off.', next: ['godwit', 'vm', 'start', 'shop/till'] }])
  must(ask('vm.start', { name: 'shop/till' }, 'office-1'))
  pass(15_000)
  t.deepEqual(problems(), [])
})

test('a new box does not hide that the only host of its site is lost', (t) => {
  const { ask, cluster, host, kinds, newBox, pass, problems, wait } = formed()
  pass(60_000)
  host.cutPower()
  pass(40_000)
  t.like(must(ask('vm.list', {}, 'office-1')), [{ stale: true, why: 'shop-1 is unreachable' }])
  cluster.join(newBox, cluster.host('office-1'), () => {})
  pass(60_000)
  must(ask('peer.remove', { name: 'shop/shop-1', force: true }, 'office-1'))
  pass(20_000)
  t.deepEqual(kinds(), ['lost-group', 'stranded-vm'])
  t.like(must(ask('status', {}, 'office-1')), { vms: 1, vmsRunning: 0 })
  const office = cluster.host('office-1')
  const [before] = problems()
  office.kill()
  office.start(() => {})
  pass(30_000)
  for (const at of ['office-1', 'kiosk-1', 'shop-2'])
    t.like(must(ask('problems', {}, at)), [{ kind: 'lost-group', next: before?.next }], at)
  const holder = cluster.host(problems()[0]?.on ?? '')
  wait<void>((done) => holder.stop(done))
  wait<void>((done) => holder.recover('site/shop', done))
  holder.start(() => {})
  pass(90_000)
  t.deepEqual(
    problems().map(({ next }) => next.join(' ')),
    ['godwit vm delete shop/till --force'],
  )
})
