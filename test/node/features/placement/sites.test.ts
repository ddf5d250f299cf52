/** Commands between sites: where a VM is created, where `auto` takes it, what a drain's end brings back, and the capacity of each. */
import test from 'ava'
import { waitFor } from '../../../../node/base/routine.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { failed } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

type Created = Answer<'vm.create'>

const mesh = new Mesh([
  { name: 'aa', peers: 3 },
  { name: 'bb', peers: 2 },
  { name: 'cc', peers: 1 },
  { name: 'lte', peers: 1, metered: true },
])
const order = (name: string, terms: object, spec: object = {}): object => ({
  spec: { ...specNamed(name), ...spec },
  start: true,
  dryRun: false,
  ...terms,
})
const refusal = (at: string, method: string, params: object): Record<string, unknown> => {
  const outcome = mesh.answer(at, method, params)
  return outcome.ok ? {} : outcome.failure
}

function create(at: string, ...terms: Parameters<typeof order>): Created {
  const created = mesh.value<Created>(at, 'vm.create', order(...terms))
  mesh.until('it runs', () => mesh.whereRuns(created.id).length > 0)
  mesh.run(1_000)
  return created
}

function finish<T extends { job: string }>(at: string, method: string, params: object): T {
  const started = mesh.value<T>(at, method, params)
  const state = (): string => (
    mesh.run(1_000),
    mesh.value<JobView>(at, 'job.show', { name: started.job }).state
  )
  mesh.until(`${method} is done`, () => state() === 'done')
  return started
}

const chosen = (placement: object): Created =>
  mesh.value('aa-2', 'vm.create', order('new', { site: 'auto', dryRun: true }, { placement }))

test.serial('a VM is created at another site, from an image of a third, with its user data', (t) => {
  const cloudInit = { userData: '#cloud-config\n' }
  const created = create('cc-1', 'far', { host: 'bb/bb-2' }, { cloudInit })
  t.like(created, { site: 'bb', host: 'bb-2', downloads: [{ name: 'base', site: 'aa' }] })
  t.deepEqual(mesh.value('bb-1', 'vm.user-data', { name: 'far' }), cloudInit)
  const REFUSED = [
    [order('far', { site: 'bb' }), 'NAME_TAKEN'],
    [order('far', { site: 'auto' }), 'NAME_TAKEN'],
    [order('x', { site: 'zz' }), 'NOT_FOUND'],
    [order('x', { site: 'bb', host: 'aa/aa-1' }), 'USAGE'],
    [order('x', { site: 'auto' }, { disks: [{ image: 'none' }] }), 'NOT_FOUND'],
    [order('x', { site: 'auto' }, { memoryMiB: 99_999 }), 'NO_HOST'],
  ] as const
  for (const [params, code] of REFUSED) t.like(refusal('aa-2', 'vm.create', params), { code })
})

test.serial('auto goes by rules, and takes a metered site last', (t) => {
  t.is(chosen({}).site, 'aa')
  t.is(chosen({ prefer: [{ if: 'site = cc' }] }).site, 'cc')
  t.is(chosen({ require: ['site in [bb, lte]'], prefer: [{ if: 'site = lte' }] }).site, 'bb')
  t.is(chosen({ require: ['site = lte'] }).site, 'lte')
})

test.serial('a drain takes only a VM that allows it to another site; for the other a site is named', (t) => {
  const { id } = create(
    'cc-1',
    'roams',
    { site: 'auto' },
    { placement: { otherSites: true, prefer: [{ if: 'site = cc', weight: 100 }, { if: 'site = bb' }] } },
  )
  const { choice } = mesh.value<Answer<'vm.forecast'>>('aa-1', 'vm.forecast', {
    name: id,
    to: 'auto',
    mode: 'auto',
  })
  t.deepEqual(
    choice?.offers.map(({ site }) => site),
    ['bb', 'aa'],
  )
  finish('cc-1', 'peer.drain', { name: 'cc-1', moveTo: 'auto' })
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.like(mesh.value('aa-2', 'peer.drained', { name: 'cc-1' }), { vms: [{ id }] })
  mesh.value('aa-1', 'peer.drain', { name: 'cc-1', undo: true })
  mesh.until(
    'cc-1 knows it',
    () => !mesh.context('cc-1').agreement.mesh.state.peers[mesh.host('cc-1').terms.id]?.draining,
  )
  create('aa-1', 'stays', { site: 'cc' })
  t.regex(
    String(refusal('aa-1', 'vm.move', { name: 'stays', to: 'auto', mode: 'auto' })['next']),
    /^godwit vm move cc\/stays --to aa/,
  )
})

test.serial('a host that is closed to other sites keeps auto in its site', (t) => {
  const { config } = mesh.context('bb-1')
  const before = config.guestAccess
  Object.assign(config, { guestAccess: 'site' })
  const hostOf = (): string =>
    mesh.value<Answer<'vm.forecast'>>('aa-1', 'vm.forecast', { name: 'roams', to: 'auto', mode: 'auto' }).host
  t.is(hostOf(), 'bb-2')
  Object.assign(config, { guestAccess: before })
  t.is(hostOf(), 'cc-1')
})

test.serial('the log follows a VM through a second drain, and forgets one that an operator moves', (t) => {
  for (const name of ['one', 'two']) create('aa-1', name, { host: 'aa-3' })
  const drained = (name: string): string[] =>
    mesh.value<Answer<'peer.drained'>>('aa-1', 'peer.drained', { name }).vms.map((vm) => vm.name)
  finish('aa-1', 'peer.drain', { name: 'aa-3', moveTo: 'aa-2' })
  finish('aa-1', 'vm.move', { name: 'two', to: 'aa-1', mode: 'auto' })
  finish('aa-1', 'peer.drain', { name: 'aa-2', moveTo: 'aa-1' })
  t.deepEqual([drained('aa-3'), drained('aa-2')], [['one'], ['one']])
  mesh.value('aa-1', 'peer.drain', { name: 'aa-2', undo: true })
  finish('aa-1', 'vm.move', { name: 'one', to: 'aa-2', mode: 'auto' })
  t.deepEqual([drained('aa-3'), drained('aa-2')], [['one'], []])
})

test.serial('capacity joins the history of the hosts on which a VM has run', (t) => {
  const { id } = mesh.value<Answer<'vm.show'>>('aa-1', 'vm.show', { name: 'one' }).vm
  for (const [half, host] of ['aa-1', 'aa-2'].entries())
    mesh.context(host).loadHistory.points = ({ points }) => {
      const cpu = new Float64Array(points)
        .fill(Number.NaN)
        .fill(0.95, points - 100 * (half + 1), points - 100 * half)
      return waitFor((done) => done({ ok: true, value: new Map([[id, { cpu }]]) }))
    }
  const rows = mesh.value<Answer<'capacity'>>('cc-1', 'capacity', { site: 'aa' })
  t.like(rows[0], {
    finding: 'outlook',
    resource: 'memory',
    totalBytes: 48 * 1024 ** 3,
    bytesPerDay: undefined,
  })
  t.like(rows.slice(-2), [
    { finding: 'too-small', next: 'godwit vm set aa/one --cpus 2' },
    { finding: 'short-history', count: 1 },
  ])
})

test.serial('an older site, a lost answer and a silent site are named as such', (t) => {
  const rpc = mesh.context('cc-1').rpc as unknown as {
    answer(what: string, params: unknown, done: (outcome: unknown) => void): void
  }
  const created = (): object => refusal('aa-1', 'vm.create', order('x', { site: 'cc' }))
  rpc.answer = (what, _, done) => done(failed({ code: 'UNSUPPORTED', what }))
  t.like(created(), { what: 'this command at site cc, which runs an older godwit,' })
  t.like(mesh.value('aa-1', 'capacity', { site: 'cc' }), [{ finding: 'older' }])
  rpc.answer = () => {}
  t.like(created(), { code: 'PEER_UNREACHABLE', effect: 'unknown', check: 'godwit vm show cc/x' })
  t.not(chosen({ prefer: [{ if: 'site = cc' }] }).site, 'cc')
  mesh.host('cc-1').kill()
  mesh.run(30_000)
  t.like(created(), { code: 'PEER_UNREACHABLE', effect: 'none' })
  t.like(mesh.value('aa-1', 'capacity', { site: 'cc' }), [{ finding: 'no-answer' }])
})
