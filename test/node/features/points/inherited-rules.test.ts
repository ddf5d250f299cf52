/** Rules of protection that inherit from their site's rule, through command lines at simulated peers. */
import test from 'ava'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { ProblemView } from '../../../../node/rpc/views.ts'
import { BASELINE_LEVEL, SAFE_DEFAULTS } from '../../../../protocols/features.ts'
import { TypedMesh } from '../../typed-mesh.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'

const NIGHTLY = { to: '/nas', via: 'aa/aa-1', every: '1d' }

class Sites extends TypedMesh {
  readonly db: string
  readonly #at: string

  /** db runs on `at`. The site aa founds the mesh, so its `levelMax` holds the mesh's level too. */
  constructor(at = 'aa-1', terms: { readonly levelMax?: number } = {}) {
    super([
      { name: 'aa', peers: 2, ...terms },
      { name: 'bb', peers: 1 },
    ])
    this.#at = at
    if (at !== 'aa-1') this.value(at, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
    this.run(2_000)
    this.db = this.launch('db', {}, at, at)
  }

  shown(name = this.db): Answer<'vm.show'> {
    return this.value(this.#at, 'vm.show', { name })
  }

  missed(): ProblemView | undefined {
    return this.problems(this.#at).find(({ kind }) => kind === 'missed-site-rule')
  }

  hasReplica(host = 'bb-1'): boolean {
    const held = this.context(host).points.holdings.of(this.db)
    return held.some(({ role }) => role === 'replica')
  }
}

test("a VM with a nightly backup gets its site's replicas, and takes them along to their holder", async (t) => {
  const mesh = new Sites()
  await mesh.type('vm backup db --to /nas --plain --every 1d')
  await mesh.type('site protect --every 1h --replica bb --rpo 30s')
  mesh.until('a replica', () => mesh.hasReplica())
  t.is(mesh.missed(), undefined)
  await mesh.type('vm move db --to bb')
  mesh.run(10_000)
  t.like(mesh.shown().protect, { replicas: ['aa'], rpo: '30s', backups: [NIGHTLY] })
})

test('--no-replicas leaves no target in a rule that inherits, not even one in the own site', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm protect db --rpo 0 --replica aa --detach --yes')
  await mesh.type('vm protect db --no-replicas --detach --yes')
  t.deepEqual(mesh.shown().protect, { rpo: '0' })
})

test('a flag adds or ends one kind of protection, and leaves the others', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm backup db --to /nas --plain --every 1d')
  const points = { every: '1h' }
  const replicas = { replicas: ['bb'], rpo: '5m' }
  const both = { replicas: ['bb'], rpo: '0', remoteRpo: '5m' }
  for (const [flags, rule] of [
    ['--every 1h', points],
    ['--rpo 0', { ...points, rpo: '0' }],
    ['--replica bb --rpo 5m', { ...points, ...both }],
    ['--no-standby', { ...points, ...replicas }],
    ['--no-standby', { ...points, ...replicas }],
    ['--rpo 0', { ...points, ...both }],
    ['--off', both],
    ['--no-replicas', { rpo: '0' }],
    ['--default', {}],
  ] as const) {
    await mesh.type(`vm protect db ${flags} --detach --yes`)
    t.deepEqual(mesh.shown().protect, { ...rule, backups: [NIGHTLY] }, flags)
  }
  await mesh.type('vm protect db --none --yes')
  await mesh.type('site protect --every 1h --replica bb --rpo 5m')
  t.deepEqual([mesh.shown().protect, mesh.missed()], [{}, undefined])

  await mesh.type('site protect --rpo 0')
  await mesh.type('site protect --off --yes')
  t.deepEqual(mesh.value('aa-1', 'site.protect', { changes: {} }), { ...both, site: 'aa' })
})

test('a VM has the backups of its own rule and of its site, also if they are more than one rule may have', (t) => {
  const mesh = new Sites()
  const backups = (...places: string[]) => places.map((to) => ({ ...NIGHTLY, to }))
  mesh.value('aa-1', 'site.protect', { changes: { backups: backups('/a', '/b', '/c', '/d') } })
  mesh.value('aa-1', 'vm.protect', { name: 'db', addBackup: NIGHTLY })
  mesh.run(10_000)
  const { protect } = mesh.value<Answer<'vm.show'>>('bb-1', 'vm.show', { name: 'aa/db' })
  t.deepEqual(protect?.backups, backups('/a', '/b', '/c', '/d', '/nas'))
})

test('a new VM with a standby inherits the other kinds', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm create web --image base --memory 32MiB --rpo 0 --detach')
  await mesh.type('site protect --replica bb --rpo 5m')
  t.deepEqual(mesh.shown('web').protect, { replicas: ['bb'], rpo: '0', remoteRpo: '5m' })
})

test("a rule without `inherit` misses the site's, and status names its VM until that is settled", async (t) => {
  const mesh = new Sites()
  mesh.value('aa-1', 'vm.set', { name: 'db', changes: { protect: { every: '1h' } } })
  t.regex(await mesh.type('site protect --replica bb --rpo 30s'), /db at aa misses protection/)
  mesh.run(30_000)
  t.false(mesh.hasReplica())
  t.deepEqual(mesh.missed()?.next, ['godwit', 'vm', 'protect', 'aa/db', '--inherit'])
  await mesh.type('vm protect db --no-inherit --yes')
  t.deepEqual([mesh.shown().protect, mesh.missed()], [{ every: '1h' }, undefined])
  await mesh.type('vm protect db --inherit')
  mesh.until('a replica', () => mesh.hasReplica())
})

test('a file says whether its rule inherits, and diff is quiet once it is applied', async (t) => {
  const mesh = new Sites()
  mesh.equip(ABILITIES)
  await mesh.type('site protect --every 1h --replica bb --rpo 30s')
  mesh.run(15_000)
  for (const [protect, rule] of [
    [{ every: '2h' }, { every: '2h' }],
    [
      { every: '2h', inherit: true },
      { every: '2h', replicas: ['bb'], rpo: '30s' },
    ],
    [{ inherit: true, without: ['replicas'] }, { every: '1h' }],
    [{}, {}],
  ]) {
    const file = JSON.stringify({ vm: 'web', memory: '32MiB', disks: [{ image: 'base' }], protect })
    await mesh.type('apply -f - --yes', 'aa-1', 0, file)
    t.deepEqual(mesh.shown('web').protect, rule)
    await mesh.type('diff -f -', 'aa-1', 0, file)
  }
})

test('while another site has an older peer, no rule gets the keys that it lacks', async (t) => {
  const mesh = new Sites('bb-1', { levelMax: BASELINE_LEVEL })
  const nightly = { ...NIGHTLY, via: 'bb/bb-1' }
  t.is(mesh.context('bb-1').agreement.site.lacks(SAFE_DEFAULTS), undefined)
  await mesh.type('site protect --every 1h', 'bb-1')
  await mesh.type('vm backup db --to /nas --plain --every 1d', 'bb-1')
  t.deepEqual(mesh.shown().spec.protect, { every: '1h', backups: [nightly] })
  await mesh.type('vm protect db --off --yes', 'bb-1')
  t.deepEqual(mesh.shown().spec.protect, { backups: [nightly] })
  t.regex(mesh.missed()?.text ?? '', /Missing: points.*once every peer of the mesh is upgraded/)
  for (const [method, change] of [
    ['vm.protect', { inherit: true }],
    ['vm.set', { changes: { protect: { inherit: true } } }],
  ] as const)
    t.like(mesh.answer('bb-1', method, { name: 'db', ...change }), { failure: { code: 'FEATURE_OFF' } })
  await mesh.type('vm protect db --none --yes', 'bb-1')
  t.deepEqual([mesh.shown().spec.protect, mesh.missed()], [{}, undefined])
})
