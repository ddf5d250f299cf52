/** Projects in a simulated mesh: what each role may ask, and that quotas hold. */
import test from 'ava'
import { operatorsOf } from '../../../node/api/operators.ts'
import { askWith } from '../../../node/api/scopes/gate.ts'
import { RULES } from '../../../node/api/scopes/table.ts'
import { type Answer, type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../node/rpc/peer-questions.ts'
import type { Rights } from '../../../node/state/access/rights.ts'
import { applySite } from '../../../node/state/site-machine.ts'
import type { SiteVm } from '../../../node/state/site.ts'
import { decodeToken } from '../../../protocols/join/token.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import { Mesh } from '../mesh.ts'
import { codeOf } from '../../refusals.ts'

const mesh = new Mesh()
const ADMIN: Rights = { role: 'admin' }
const RETAIL: Rights = { role: 'operator', project: 'retail' }
const SHOP: Rights = { ...RETAIL, site: 'bb' }
const SITE: Rights = { role: 'operator', site: 'bb' }
const BOSS: Rights = { ...RETAIL, role: 'admin' }

function ask<M extends Method>(
  rights: Rights,
  method: M,
  params: object = {},
  at = 'aa-2',
): Outcome<Answer<M>> {
  const answers: Outcome<unknown>[] = []
  askWith(mesh.context(at), rights, {
    method,
    params: OPERATIONS[method].params.parse(params),
    send: (passed, done) => mesh.cluster.ask(mesh.host(at), method, passed as object, done),
    done: (outcome) => answers.push(outcome),
  })
  mesh.until(method, () => answers.length > 0)
  return answers[0] as Outcome<Answer<M>>
}
const names = (outcome: Outcome<{ name: string }[]>): string[] => must(outcome).map(({ name }) => name)
const spec = (name: string, more: object = {}): object => ({
  name,
  project: 'retail',
  memoryMiB: 64,
  disks: [{ image: 'base' }],
  ...more,
})
const on = (network: string): object => ({ nics: [{ kind: 'network', network }] })

/** How its job has ended, or why there is none. */
function ended(rights: Rights, started: Outcome<{ job: string }>): string {
  if (!started.ok) return codeOf(started)
  const show = () => must(ask(rights, 'job.show', { name: started.value.job }))
  for (let left = 30; left > 0 && show().state === 'running'; left--) mesh.run(500)
  return show().code || show().state.replace('done', 'ok')
}

must(ask(ADMIN, 'project.create', { name: 'retail', quota: { cpus: 2 } }))
must(ask(ADMIN, 'network.create', { name: 'office', subnet: '10.77.0.0/24' }))
must(ask(RETAIL, 'network.create', { name: 'tills', subnet: '10.78.0.0/24', project: 'retail' }))
must(ask(ADMIN, 'vm.create', { spec: spec('web', { project: 'default' }) }))
must(ask(RETAIL, 'vm.create', { spec: spec('stock') }))
must(ask(SHOP, 'vm.create', { spec: spec('till'), site: 'bb' }))
mesh.until('aa knows it', () => names(ask(SHOP, 'vm.list')).length > 0)

test("only a role in the whole mesh may import an image from the host's loopback", (t) => {
  const params = { name: 'new', path: 'http://localhost/disk', isRemoteOnly: false }
  const passed: unknown[] = []
  for (const rights of [ADMIN, SITE, RETAIL])
    askWith(mesh.context('bb-1'), rights, {
      method: 'image.import',
      params: OPERATIONS['image.import'].params.parse(params),
      send: (each) => void passed.push((each as typeof params).isRemoteOnly),
      done: () => {},
    })
  mesh.until('all are passed on', () => passed.length === 3)
  t.deepEqual(passed, [false, true, true])
})

test('each operation, and each question of other sites, is in exactly one rule of node/api/scopes/table.ts', (t) => {
  t.deepEqual(
    RULES.flatMap(({ methods }): readonly string[] => methods).sort(),
    [
      ...Object.keys(OPERATIONS),
      ...Object.entries(PEER_QUESTIONS).flatMap(([name, { askers }]) => (askers === 'site' ? [] : name)),
    ].sort(),
  )
})

test.serial('lists show the own scope, also of other sites', (t) => {
  t.deepEqual(names(ask(RETAIL, 'vm.list')), ['stock', 'till'])
  t.deepEqual(names(ask(SITE, 'vm.list')), ['till'])
  t.deepEqual(names(ask({ role: 'viewer', project: 'default' }, 'vm.list')), ['web'])
  t.deepEqual(names(ask(RETAIL, 'network.list')), ['tills'])
  t.deepEqual(names(ask(SHOP, 'peer.list')).sort(), ['bb-1', 'bb-2'])
  t.false(Object.hasOwn(must(ask(ADMIN, 'vm.show', { name: 'web' })).spec, 'project'))
  t.is(ended(ADMIN, ask(ADMIN, 'vm.snapshot', { name: 'web' })), 'ok')
  const reads = (Object.keys(OPERATIONS) as Method[]).filter(
    (method) => !OPERATIONS[method].changes && OPERATIONS[method].params.safeParse({}).success,
  )
  for (const method of reads) t.notRegex(JSON.stringify(ask(RETAIL, method)), /\b(web|office)\b/, method)
})

test.serial('a bare name in a deletion means the site of the role, or else that of the peer', (t) => {
  const deletes = (rights: Rights, name: string): string => codeOf(ask(rights, 'vm.delete.plan', { name }))
  t.is(deletes(RETAIL, 'till'), 'NOT_FOUND')
  t.is(deletes(RETAIL, 'bb/till'), 'ok')
  t.is(deletes(SHOP, 'till'), 'ok')
  t.is(deletes(SHOP, must(ask(SHOP, 'vm.show', { name: 'till' })).vm.id.slice(-6)), 'PARTIAL_ID')
})

test.serial('a role allows what is in its scope, and nothing else', (t) => {
  const backups = [{ to: '/srv/backups', via: 'aa/aa-1', every: '1d' }]
  const set = (changes: object): object => ({ name: 'till', changes, dryRun: true })
  const order = {
    mesh: '',
    id: '0'.repeat(26),
    site: 'bb',
    vm: 'till',
    seen: '1',
    method: 'vm.set',
    params: { changes: {} },
    expiresMs: 1,
    project: 'retail',
  }
  const allowed: [Rights, Method, object][] = [
    [SHOP, 'vm.set', set(on('tills'))],
    [SITE, 'vm.set', set({ project: 'default' })],
    [SHOP, 'vm.protect', { name: 'till', reset: 'default' }],
    [SITE, 'policy.show', { site: 'bb' }],
    [{ ...SHOP, role: 'viewer' }, 'vm.show', { name: 'till' }],
    [{ role: 'operator' }, 'vm.start', { name: 'web' }],
    [RETAIL, 'network.show', { name: 'tills' }],
  ]
  const refused: typeof allowed = [
    [{ role: 'viewer' }, 'vm.stop', { name: 'till' }],
    [{ ...SHOP, role: 'viewer' }, 'vm.logs', { name: 'till' }],
    [{ role: 'operator' }, 'token.create', {}],
    [RETAIL, 'vm.exec', { name: 'web', by: 'anna', command: ['true'] }],
    [RETAIL, 'vm.copy', { name: 'web', as: 'mine', point: 'snap1' }],
    [RETAIL, 'point.contents', { name: 'web', point: 'snap1' }],
    [RETAIL, 'vm.snapshot.group', { names: ['stock', 'web'] }],
    [RETAIL, 'queue.add', { ...order, project: 'default' }],
    [RETAIL, 'queue.add', { ...order, params: { changes: on('office') } }],
    [RETAIL, 'job.show', { name: 'web' }],
    [RETAIL, 'vm.create', { spec: spec('new', { project: undefined }) }],
    [RETAIL, 'vm.create', { spec: spec('new', on('office')) }],
    [RETAIL, 'vm.set', set({ project: null })],
    [RETAIL, 'vm.set', set(on('office'))],
    [RETAIL, 'vm.set', set({ protect: { backups } })],
    [RETAIL, 'vm.protect', { name: 'till', changes: { backups } }],
    [RETAIL, 'vm.protect', { name: 'till', addBackup: backups[0] }],
    [RETAIL, 'vm.protect', { name: 'web', reset: 'off' }],
    [RETAIL, 'backup.recover', { name: 'till', path: '/srv/backups' }],
    [SHOP, 'fleet.rollback', { name: 'till' }],
    [RETAIL, 'network.rule.default', { name: 'office', action: 'deny' }],
    [RETAIL, 'image.pull', { name: 'f'.repeat(64) }],
    [RETAIL, 'usage', { project: 'default' }],
    [RETAIL, 'token.create-operator', { rights: SHOP }],
    [SHOP, 'vm.stop', { name: 'stock' }],
    [SHOP, 'vm.create', { spec: spec('new'), site: 'auto' }],
    [SHOP, 'vm.create', { spec: spec('new'), host: 'aa-1' }],
    [SHOP, 'vm.move', { name: 'till', to: 'aa' }],
    [SHOP, 'network.delete', { name: 'tills' }],
    [SHOP, 'peer.drain', { name: 'bb-1' }],
    [SITE, 'peer.drain', { name: 'bb-1', moveTo: 'aa' }],
    [SITE, 'policy.show', {}],
    [BOSS, 'project.set', { name: 'retail', quota: { cpus: 9 } }],
    [BOSS, 'token.create-operator', {}],
    [BOSS, 'token.create-operator', { rights: SITE }],
    [BOSS, 'token.create-viewer', {}],
  ]
  for (const row of allowed) t.is(codeOf(ask(...row)), 'ok', JSON.stringify(row))
  for (const row of refused) t.is(codeOf(ask(...row)), 'NOT_ALLOWED', JSON.stringify(row))
})

test.serial('volumes of another project or site are closed', (t) => {
  must(ask(ADMIN, 'volume.create', { name: 'books', site: 'aa' }))
  for (const rights of [RETAIL, SITE]) {
    t.deepEqual(must(ask(rights, 'volume.list')).volumes, [])
    for (const method of ['volume.create', 'volume.show', 'volume.delete'] as const)
      t.is(codeOf(ask(rights, method, { name: 'books', site: 'aa' })), 'NOT_ALLOWED')
  }
  must(ask(ADMIN, 'volume.delete', { name: 'books', site: 'aa' }))
})

test.serial('an admin gives and changes roles within its scope', (t) => {
  const { token } = must(ask(BOSS, 'token.create-operator', { rights: SHOP }))
  const { id: tokenId, secret } = must(decodeToken(token.replace('gwop1.', 'gw1.')))
  const login = { tokenId, secret: Buffer.from(secret).toString('hex'), name: 'dora' }
  operatorsOf(mesh.context('aa-2')).login('dora11111111111111', login, () => {})
  mesh.until('her admission', () => names(ask(BOSS, 'operator.list')).length > 0)
  t.like(must(ask(BOSS, 'operator.set', { name: 'dora', role: 'admin' })), { ...SHOP, role: 'admin' })
  t.is(codeOf(ask(BOSS, 'operator.set', { name: 'dora', scope: {} })), 'NOT_ALLOWED')
  must(ask(ADMIN, 'operator.set', { name: 'dora', scope: {} }))
  t.is(codeOf(ask(BOSS, 'operator.remove', { name: 'dora' })), 'NOT_ALLOWED')
})

test.serial('a quota refuses each way to grow, and a lower one refuses nothing else', (t) => {
  const set = (name: string, changes: object, dryRun = false): string =>
    codeOf(ask(ADMIN, 'vm.set', { name, changes, dryRun }))
  t.is(set('stock', { cpus: 2 }), 'ok')
  must(ask(RETAIL, 'vm.restart', { name: 'stock' }))
  t.is(ended(RETAIL, ask(RETAIL, 'vm.snapshot', { name: 'stock' })), 'ok')
  for (const dryRun of [true, false]) {
    t.is(codeOf(ask(RETAIL, 'vm.create', { spec: spec('new'), dryRun })), 'OVER_QUOTA')
    t.is(set('stock', { cpus: 3 }, dryRun), 'OVER_QUOTA')
    t.is(set('web', { project: 'retail' }, dryRun), 'OVER_QUOTA')
    t.is(set('web', { project: 'constructor' }, dryRun), 'NOT_FOUND')
    t.is(codeOf(ask(RETAIL, dryRun ? 'vm.forecast' : 'vm.move', { name: 'till', to: 'aa' })), 'OVER_QUOTA')
  }
  t.is(ended(RETAIL, ask(RETAIL, 'vm.copy', { name: 'stock', as: 'twin' })), 'OVER_QUOTA')
  t.deepEqual(must(ask(ADMIN, 'project.set', { name: 'retail', quota: { cpus: 0 } })).behind, [])
  t.is(set('stock', { cpus: 1, memoryMiB: 128 }), 'ok')
  t.is(ended(RETAIL, ask(RETAIL, 'vm.restore', { name: 'stock', point: 'snap1' })), 'OVER_QUOTA')
  t.is(ended(RETAIL, ask(RETAIL, 'vm.move', { name: 'stock', to: 'auto' })), 'ok')
  // The size of this disk is not in its spec.
  must(ask(ADMIN, 'project.set', { name: 'retail', quota: { cpus: null, diskMiB: 1 } }))
  t.is(codeOf(ask(RETAIL, 'vm.move', { name: 'stock', to: 'bb' })), 'OVER_QUOTA')
  must(ask(ADMIN, 'project.set', { name: 'retail', quota: { diskMiB: 2 } }))
  t.is(ended(RETAIL, ask(RETAIL, 'vm.move', { name: 'stock', to: 'bb' })), 'ok')
  t.is(codeOf(ask(ADMIN, 'project.delete', { name: 'retail' })), 'PROJECT_IN_USE')
})

test.serial('the log of a site refuses what its leader has let pass, but no fork', (t) => {
  const state = structuredClone(mesh.context('bb-1').agreement.site.state)
  const { disks, epoch, host, id, spec: text } = Object.values(state.vms)[0] as SiteVm
  const other = { vm: `${id.slice(0, -4)}0000`, name: 'new', spec: text, host }
  const create = { kind: 'vm-create', ...other, disks, wanted: 'running' } as const
  const larger = JSON.stringify({ ...(JSON.parse(text) as object), disks: [{ sizeMiB: 2 }] })
  t.is(codeOf(applySite(state, create)), 'OVER_QUOTA')
  t.is(
    codeOf(applySite(state, { kind: 'reserve', ...other, m: id.slice(9), epoch, diskMiB: 1 })),
    'OVER_QUOTA',
  )
  t.is(codeOf(applySite(state, { kind: 'vm-spec', vm: id, name: 'new', spec: larger })), 'OVER_QUOTA')
  t.is(codeOf(applySite(state, { ...create, isFork: true })), 'ok')
})

test.serial('status tells a role the problems of its scope, and names nothing outside it', (t) => {
  const OFFICE: Rights = { role: 'viewer', project: 'default' }
  const problemsOf = (rights: Rights) => (must(ask(rights, 'status')) as Partial<Answer<'status'>>).problems
  const titles = (rights: Rights): string => (problemsOf(rights) ?? []).map(({ title }) => title).join('; ')
  t.is(problemsOf(SITE), undefined)
  t.is(codeOf(ask(SITE, 'status', { site: 'aa' })), 'NOT_ALLOWED')

  for (const name of ['aa/web', 'bb/till']) must(ask(ADMIN, 'vm.pause', { name }))
  mesh.run(30_000)
  t.regex(titles(ADMIN), /2 VMs are paused/)
  t.is(titles(SITE), 'till at bb is paused')
  t.is(titles(RETAIL), 'till at bb is paused')
  t.is(titles(OFFICE), 'web at aa is paused')

  mesh.cluster.network.cutSite('bb')
  mesh.run(60_000)
  for (const rights of [SITE, SHOP]) {
    t.regex(titles(rights), /^Site bb is cut off/)
    t.notRegex(JSON.stringify(problemsOf(rights)), /\b(aa|web)\b/)
  }
  t.is(titles(OFFICE), 'web at aa is paused')
  t.deepEqual(must(ask({ role: 'viewer', site: 'aa' }, 'status')).cutOffFrom, [])
})
