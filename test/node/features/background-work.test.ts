/** The loops of features beside bugs, failed requests, and more work than fits at once. */
import test from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { Mesh } from '../mesh.ts'
import { Site } from './balance/site.ts'

/** Answers the requests of one method that a peer sends. */
function intercept(mesh: Mesh, host: string, method: string, answer: (done: Done<never>) => void): void {
  const { rpc } = mesh.context(host)
  const call = rpc.call.bind(rpc)
  rpc.call = (peer, asked, params, done, options) =>
    asked === method ? answer(done) : call(peer, asked, params, done, options)
}

/** Replaces the journal, in which a bug would end the simulation. */
function countBugs(mesh: Mesh, host: string): unknown[] {
  const bugs: unknown[] = []
  mesh.context(host).ports.events.record = (...event) => void (event[0] === 'bug' && bugs.push(event))
  return bugs
}

function bug(): never {
  throw new TypeError('planted')
}

test('a bug fails its step of a plan, and is reported once', (t) => {
  const mesh = new Mesh([2])
  mesh.create('web')
  const bugs = countBugs(mesh, 'aa-1')
  intercept(mesh, 'aa-1', 'vm.move', bug)
  const moves = { names: ['web'], to: 'auto', mode: 'cold', isEager: true }
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move-batch', moves)
  mesh.run(10_000)
  t.like(mesh.value<JobView>('aa-1', 'job.show', { name: job }), { state: 'failed', code: 'INTERNAL' })
  t.is(bugs.length, 1)
})

test('a drain does not take a failed question about votes for no votes', (t) => {
  const mesh = new Mesh()
  intercept(mesh, 'aa-1', 'peer.votes', (done) => done(failed({ code: 'TIMEOUT', what: 'it', afterMs: 1 })))
  const answers = mesh.ask('aa-1', 'peer.drain', { name: 'bb-1', undo: false, dryRun: false })
  mesh.run(65_000)
  t.like(answers[0], { failure: { code: 'VOTES_HELD', groups: ['site/bb'] } })
})

test('a round of balancing that fails is not repeated sooner than any other', (t) => {
  const site = new Site([]).add('web', 'aa-1')
  site.run(120_000)
  const leader = site.cluster.leader('site')?.terms.name ?? ''
  const bugs = countBugs(site, leader)
  Object.defineProperty(site.context(leader).balance, 'load', { get: bug })
  site.until('a round fails', () => bugs.length > 0, 600_000)
  site.run(50_000)
  t.like(site.context(leader).loops.failures().get('balancing'), { count: 1, isFailing: true })
})

test('scheduled backups follow each other without another request', (t) => {
  const mesh = new Mesh([1])
  const { jobs, rpc } = mesh.context('aa-1')
  const rule = { to: '/mnt/usb', via: 'aa/aa-1', every: '1h' }
  const vms = ['web', 'db', 'mail'].map((name) => mesh.running(name, 'aa-1'))
  mesh.value('aa-1', 'backup.open', { path: rule.to, writes: true })
  for (const name of vms)
    rpc.callLocal('backup.tend', { name, rule }, (whys) =>
      t.deepEqual(whys, ok({ backup: '', drill: '', isPending: true })),
    )
  mesh.run(14_000)
  t.is(jobs.list().filter(({ kind, state }) => kind === 'backup' && state === 'done').length, 3)
})

test('loops with a backoff of their own are failing between their attempts, until one succeeds', (t) => {
  const mesh = new Mesh([1])
  mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'backup.open', { path: '/nas', writes: true, plain: true })
  const addBackup = { to: '/nas', via: 'aa/aa-1', every: '1m' }
  mesh.value('aa-1', 'vm.protect', { name: 'web', changes: { every: '10s' }, addBackup })
  const failing = (): string[] =>
    [...mesh.context('aa-1').loops.failures()].flatMap(([name, last]) => (last?.isFailing ? name : []))
  const makeRoom = mesh.cluster.host('aa-1').fillDisk()
  mesh.run(90_000)
  for (let look = 0; look < 10; look++) {
    mesh.run(7_000)
    t.deepEqual(failing(), ['point-schedule', 'scheduled-backups'])
  }
  makeRoom()
  mesh.run(400_000)
  t.deepEqual(failing(), [])
})
