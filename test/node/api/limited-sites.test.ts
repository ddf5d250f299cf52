/** Site aa is trusted; bb and cc are limited. The receiver checks, so these tests also send what a peer's own code would not. */
import test from 'ava'
import { operatorsOf } from '../../../node/api/operators.ts'
import { refusesLimited } from '../../../node/api/scopes/mesh-commands.ts'
import { type Answer, isMethod, type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../node/rpc/peer-questions.ts'
import { MESH, type MeshCommand, refusesMeshProposal } from '../../../node/state/mesh-machine.ts'
import { printGeneration } from '../../../protocols/epoch.ts'
import { describeFailure, nextStep } from '../../../protocols/errors.ts'
import { decodeToken } from '../../../protocols/join/token.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { Runner } from '../../../node/base/routine.ts'
import { admitOperator } from '../../../node/features/mesh/operators.ts'
import { long } from '../../tier.ts'
import { publish } from '../features/fleets/publish.ts'
import { Mesh } from '../mesh.ts'
import { POINT, requestOf, ULID } from './samples.ts'
import { proposeSite } from '../../../node/toolkit/logs.ts'
import { codeOf } from '../../refusals.ts'

class Shops extends Mesh {
  constructor(...counts: number[]) {
    super(['aa', 'bb', 'cc'].map((name, at) => ({ name, peers: counts[at] ?? 1 })))
    for (const name of ['bb', 'cc', undefined]) this.done('aa-1', 'site.limit', { name })
    this.run(5_000)
  }

  request<M extends Method>(at: string, method: M, params: object = {}): Outcome<Answer<M>> {
    return this.typed<Answer<M>>(at, method, params)
  }

  done<M extends Method>(at: string, method: M, params: object = {}): Answer<M> {
    return must(this.request(at, method, params))
  }

  /** The code with which the command or its job has ended. */
  ended(at: string, method: Method, params: object): string {
    const started = this.request(at, method, params) as Outcome<{ job: string }>
    if (!started.ok) return codeOf(started)
    const job = () =>
      this.cluster.hosts.map(({ node }) => node?.context.jobs.get(started.value.job)).find(Boolean)
    this.until(method, () => (job()?.state ?? 'running') !== 'running', 120_000)
    this.run(3_000)
    return job()?.code || 'ok'
  }

  /** As modified code would ask. */
  raw(from: string, to: string, method: string, params: unknown): Outcome<unknown> {
    return this.wait(method, (done) =>
      this.context(from).rpc.call(this.id(to), method as Method, params as never, done),
    )
  }

  wait<T>(what: string, start: (done: (outcome: Outcome<T>) => void) => void): Outcome<T> {
    const answers: Outcome<T>[] = []
    start((outcome) => answers.push(outcome))
    this.until(what, () => answers.length > 0, 300_000)
    return answers[0] as Outcome<T>
  }

  fetches(at: string, image: string, from: string): boolean {
    const terms = { sources: [this.id(from)], exclusive: true }
    const context = this.context(at)
    let hasIt = false
    const download = context.download(image, terms, { onProgress() {}, done: ({ ok }) => (hasIt = ok) })
    this.run(8_000)
    download.cancel()
    return hasIt
  }

  id = (host: string): string => this.host(host).terms.id

  /** A running VM with a snapshot. Its site has fetched the image from the trusted one. */
  till(site: string, name = 'till'): string {
    const { id } = this.done('aa-1', 'vm.create', { spec: specNamed(name), site, start: true })
    this.until(`${name} runs`, () => this.whereRuns(id).length > 0)
    this.run(8_000)
    this.ended(`${site}-1`, 'vm.snapshot', { name: id, snapshot: 'noon' })
    return id
  }

  pointOf(at: string, vm: string) {
    return this.context(at).points.holdings.of(vm).at(-1)!.point
  }

  generation = (at: string): number => this.context(at).agreement.mesh.generation

  login(at: string, key: string, params: object): Outcome<unknown> {
    Object.assign(this.context(at).config, { operatorPort: 1 })
    const made = this.request(at, 'token.create-operator', params)
    if (!made.ok) return made
    const { id: tokenId, secret } = must(decodeToken(made.value.token.replace('gwop1.', 'gw1.')))
    const login = {
      tokenId,
      secret: Buffer.from(secret).toString('hex'),
      name: `laptop-${key.slice(-4).toLowerCase()}`,
    }
    const runner = new Runner(this.context(at).ports.clock)
    const outcome = this.wait('a login', (done) =>
      runner.run(admitOperator(this.context(at), key, login), done),
    )
    this.run(3_000)
    return outcome
  }
}

const LAPTOPS = ['Abc1', 'Abc2'].map((end) => `12D3KooW${'1'.repeat(40)}${end}`)
const mesh = new Shops()
const db = mesh.till('aa', 'db')
const own = mesh.till('bb')
const till = mesh.till('cc')
mesh.done('aa-1', 'vm.protect', { name: till, changes: { replicas: ['aa'], rpo: '1m' } })
mesh.until('aa has a replica', () => mesh.context('aa-1').points.holdings.of(till).length > 0, 120_000)

for (const site of ['aa', 'cc']) mesh.done('aa-1', 'volume.create', { name: 'data', site })
mesh.done('aa-1', 'image.import', { name: 'next', path: 'next.raw', format: 'raw' })
mesh.run(2_000)
const KIOSK = { fleet: 'kiosk', vm: { memory: '256MiB', disks: [{ image: 'next' }] }, update: { bake: '1s' } }
const { images } = publish(mesh, {
  fleet: 'kiosk',
  template: KIOSK,
  sites: { cc: { values: { name: 'cc' }, wave: 1 } },
})
mesh.until('cc has the rollout', () => mesh.guests().length === 4, 120_000)
mesh.run(40_000)

/** What a limited site may ask about another one, by the reason. */
const OPEN = {
  'it is in the log of the mesh, or in the gossip':
    'raft.read raft.electable raft.kept digests.read digests.fresh vm.find vm.claimed vm.page',
  'it tells whether something could be done': 'image.vouch failover.check backup.stands-in',
  'the answer has only what concerns the asker': 'point.page job.show events events.news image.find',
  'only a spare of the site that owns a secret can open the answer': 'secrets.hand-over',
  'it tells whether a host still waits for an image whose id the asker knows': 'early.awaited',
  'it checks a signature': 'signature.present',
  'it tells what a host can run': 'host.abilities',
}
const REFUSALS = ['SITE_LIMITED', 'FORBIDDEN']

test.serial('each operation and question of a limited site about another one is refused, or listed', (t) => {
  const answered = new Set<string>()
  const before = JSON.stringify(['aa-1', 'cc-1'].map((at) => mesh.context(at).agreement.site.state.vms))
  for (const [method, { askers, params }] of Object.entries({ ...OPERATIONS, ...PEER_QUESTIONS }))
    for (const [to, vm, site] of [
      ['aa-1', db, 'aa'],
      ['aa-1', till, 'cc'],
      ['cc-1', till, 'cc'],
    ] as const) {
      const host = mesh.id(`${site}-1`)
      const ofSite = method.startsWith('site.') ? site : method.startsWith('peer.') ? host : vm
      const name = isMethod(method)
        ? ({ fleet: 'kiosk', volume: 'data' }[method.split('.')[0] ?? ''] ?? ofSite)
        : ofSite
      const sample = requestOf(method, params, { name, vm, site, host, assigned: undefined })
      const outcome = mesh.raw('bb-1', to, method, params.parse(sample))
      if (askers === undefined) t.is(codeOf(outcome), 'UNSUPPORTED', method)
      else if (!REFUSALS.includes(codeOf(outcome))) answered.add(method)
      const shown = JSON.stringify(outcome)
      for (const { image } of mesh.pointOf(`${site}-1`, vm).disks) t.false(shown.includes(image), method)
    }
  t.deepEqual([...answered].sort(), Object.values(OPEN).join(' ').split(' ').sort())
  t.is(JSON.stringify(['aa-1', 'cc-1'].map((at) => mesh.context(at).agreement.site.state.vms)), before)
})

test.serial('each command of the mesh about another site is refused', (t) => {
  mesh.done('aa-1', 'network.create', { name: 'lan', subnet: '10.77.0.0/16' })
  const token = mesh.done('aa-1', 'token.create').id
  const { state } = mesh.context('aa-1').agreement.mesh
  const peer = mesh.id('cc-1')
  const from = mesh.id('bb-1')
  const [site, network = ''] = [state.peers[peer]?.site, ...Object.keys(state.networks ?? {})]
  const to = state.peers[from]?.site
  const fields = { peer, host: peer, issuer: peer, site, siteName: 'cc', from: site, to, vm: till, network }
  const rest = {
    id: token,
    tokenId: token,
    m: ULID,
    blocks: [0],
    held: { network },
    epoch: [0, 9, 9, 9],
    operator: peer,
  }
  const allowed = Object.keys(MESH.rows).filter((kind) => {
    const command = { kind, ...fields, ...rest } as unknown as MeshCommand
    const proposal = { from, site: to ?? '', state, mesh: state, isVoter: false }
    return (refusesLimited(state, from, command, 0) ?? refusesMeshProposal(command, proposal)) === undefined
  })
  t.deepEqual(allowed, ['move-cancel'], 'which changes nothing without a move of its own')

  // The leader refuses it, whatever the proposer's own code does.
  Object.assign(mesh.context('bb-1').border, { refusesCommand: () => undefined })
  const command = { kind: 'peer-remove', peer, nowMs: 1, orphans: 0 } as const
  t.is(
    codeOf(mesh.wait('a removal', (done) => mesh.context('bb-1').agreement.proposeMesh(command, done))),
    'SITE_LIMITED',
  )
})

test.serial('a limited site fetches shared images and its own, and no disk of another site', (t) => {
  const imageOf = (at: string, vm: string): string => mesh.pointOf(at, vm).disks[0]!.image
  t.false(mesh.fetches('bb-1', imageOf('aa-1', db), 'aa-1'))
  t.false(mesh.fetches('bb-1', imageOf('aa-1', till), 'aa-1'))
  t.false(mesh.fetches('bb-1', imageOf('cc-1', till), 'cc-1'))
  t.true(mesh.fetches('bb-1', images['next']!.image, 'cc-1'))
  t.true(mesh.fetches('aa-1', imageOf('bb-1', own), 'bb-1'))

  // Nor by naming it in a replica of its own.
  const stolen = {
    ...mesh.pointOf('bb-1', own),
    id: ULID,
    snapshot: undefined,
    cause: 'schedule',
    disks: mesh.pointOf('aa-1', db).disks,
  }
  for (const host of ['bb-1', 'aa-1'])
    t.not(
      codeOf(
        mesh.raw('bb-1', 'aa-1', 'replica.offer', {
          vm: own,
          host: mesh.id(host),
          point: { ...POINT, ...stolen },
          keep: '1d',
        }),
      ),
      'ok',
    )
  t.false(mesh.fetches('bb-1', imageOf('aa-1', db), 'aa-1'))
})

test.serial(
  'a refusal names the grant, which holds until it is taken back; the audit shows what was read',
  (t) => {
    const read = () => mesh.request('bb-1', 'point.contents', { name: 'cc/till', point: 'noon' })
    const refused = mesh.request('bb-1', 'vm.stop', { name: 'cc/till' })
    t.regex(
      refused.ok ? '' : `${describeFailure(refused.failure)} ${nextStep(refused.failure)}`,
      /bb is limited.*site grant bb --role operator --site cc/,
    )
    t.not(codeOf(read()), 'ok')
    const grant = { kind: 'role', site: 'cc', role: 'operator' }
    t.is(codeOf(mesh.request('bb-1', 'site.grant', { name: 'bb', grant })), 'SITE_LIMITED')
    mesh.done('aa-1', 'site.grant', { name: 'bb', grant })
    mesh.run(3_000)
    t.is(codeOf(read()), 'ok')
    t.regex(
      JSON.stringify(
        mesh
          .done('cc-1', 'events', { limit: 500 })
          .filter(({ code }) => code === 'peer-request')
          .slice(-1),
      ),
      /point\.read till by bb\/bb-1"/,
    )
    t.is(codeOf(mesh.request('bb-1', 'vm.stop', { name: 'aa/db' })), 'SITE_LIMITED')
    mesh.done('aa-1', 'site.grant', { name: 'bb', grant, undo: true })
    mesh.run(3_000)
    t.is(codeOf(mesh.request('bb-1', 'vm.stop', { name: 'cc/till' })), 'SITE_LIMITED')
  },
)

test.serial(
  'lists at a limited site miss nobody, and status says what the trusted site is needed for',
  (t) => {
    t.deepEqual(mesh.done('bb-1', 'job.list-all').missing, [])
    t.deepEqual(mesh.done('bb-1', 'volume.list').silent, [])
    const { problems, trust } = mesh.done('bb-1', 'status')
    t.deepEqual(problems, [])
    t.regex(trust?.join('\n') ?? '', /only trusted site is aa[^]*Without aa: no joins[^]*--trusted/)
    t.deepEqual(mesh.done('aa-1', 'raft.list')[0]?.voters, ['aa-1'])
    t.is(codeOf(mesh.request('aa-1', 'site.limit', { name: 'aa' })), 'LAST_TRUSTED')
  },
)

test.serial('a VM leaves or enters a limited site only by a command at a trusted one', (t) => {
  const move = (at: string, to: string): string => mesh.ended(at, 'vm.move', { name: own, to, mode: 'cold' })
  mesh.done('aa-1', 'vm.set', { name: own, changes: { name: 'scale' } })
  t.deepEqual([move('bb-1', 'aa'), move('bb-1', 'cc'), move('cc-1', 'cc')], Array(3).fill('SITE_LIMITED'))
  t.deepEqual([move('aa-1', 'cc'), move('aa-1', 'aa'), move('aa-1', 'bb')], ['ok', 'ok', 'ok'])
  t.deepEqual(mesh.whereRuns(own), ['bb-1'])
})

test.serial('a limited site is on a network only by a grant', (t) => {
  const spec = { ...specNamed('web'), nics: [{ kind: 'network', network: 'lan' }] }
  t.regex(
    JSON.stringify(mesh.request('aa-1', 'vm.create', { spec, site: 'bb' })),
    /"ok":false.*(SITE_LIMITED|not on network lan)/,
  )
  const grant = { kind: 'network', network: 'lan' }
  mesh.done('aa-1', 'site.grant', { name: 'bb', grant })
  mesh.run(5_000)
  for (const site of ['aa', 'bb']) mesh.done('aa-1', 'vm.create', { spec, site, start: true })
  const routed = (): boolean => JSON.stringify(mesh.context('aa-1').routing.plans()).includes(mesh.id('bb-1'))
  mesh.until('aa routes to bb', routed)
  mesh.done('aa-1', 'site.grant', { name: 'bb', grant, undo: true })
  mesh.until('aa no longer does', () => !routed())
})

test.serial('nobody gives more than they have, and operators expire', (t) => {
  const [one = '', other = ''] = LAPTOPS
  for (const params of [{}, { site: 'cc' }, { site: 'new' }])
    t.is(codeOf(mesh.request('bb-1', 'token.create', params)), 'SITE_LIMITED')
  t.is(codeOf(mesh.request('bb-1', 'token.create', { site: 'bb' })), 'ok')
  t.is(codeOf(mesh.request('aa-1', 'token.create', { site: 'aa', limited: true })), 'USAGE')
  t.is(codeOf(mesh.login('bb-1', one, { rights: { role: 'admin' } })), 'SITE_LIMITED')
  t.is(codeOf(mesh.login('bb-1', one, { rights: { role: 'admin', site: 'bb' } })), 'ok')
  t.is(codeOf(mesh.login('aa-1', other, { rights: { role: 'admin' }, forMs: 60_000 })), 'ok')

  const operators = operatorsOf(mesh.context('aa-1'))
  const longer = { name: other, forMs: 0, dryRun: false }
  const send = (params: unknown, done: (outcome: Outcome<unknown>) => void) =>
    mesh.cluster.ask(mesh.host('aa-1'), 'operator.set', params as object, done)
  must(
    mesh.wait('a change', (done) =>
      operators.ask(other, { method: 'operator.set', params: longer, send, done }),
    ),
  )
  t.truthy(operators.nameOf(other))
  const { expiresAt } = mesh.done('aa-1', 'token.create', { site: 'late', sponsor: other })
  t.is(expiresAt, mesh.done('aa-1', 'operator.list').find(({ id }) => id === other)?.endsAt ?? '')
  mesh.run(60_000)
  t.is(operators.nameOf(other), undefined)
})

test.serial('a stolen peer ends with all that it has admitted, and its secrets are listed', (t) => {
  const box = mesh.cluster.add({ ...mesh.host('bb-1').terms, name: 'bb-2', id: `12D3KooW${'2'.repeat(44)}` })
  let hasJoined = false
  mesh.cluster.join(box, mesh.host('bb-1'), () => (hasJoined = true))
  mesh.until('it joins', () => hasJoined)
  const { stolen } = mesh.done('aa-1', 'peer.remove', { name: 'bb/bb-1', stolenMs: 0 })
  t.like(stolen, { peers: ['bb-2'], operators: ['laptop-abc1'] })
  t.regex(stolen?.exposed.join() ?? '', /secrets of the VMs at bb: .*scale/)
  mesh.run(3_000)
  t.deepEqual(
    mesh.done('aa-1', 'peer.list').map(({ name }) => name),
    ['aa-1', 'cc-1'],
  )
  t.deepEqual(
    mesh.done('aa-1', 'token.list').filter(({ site, state }) => site === 'bb' && state === 'open'),
    [],
  )
})

long("a shop's image needs its site's name, and a VM that was there is listed as exposed", (t) => {
  const mesh = new Shops()
  const vm = mesh.till('aa')
  t.is(mesh.ended('aa-1', 'vm.move', { name: vm, to: 'bb' }), 'ok')
  t.is(mesh.ended('aa-1', 'vm.move', { name: vm, to: 'aa' }), 'ok')
  const { image } = mesh.done('aa-1', 'image.search', { name: 'base' })
  const named = { kind: 'image-name', name: 'planted', image, bytes: 1, dataBytes: 1 } as const
  must(
    mesh.wait('a name', (done) =>
      new Runner(mesh.context('bb-1').ports.clock).run(proposeSite(mesh.context('bb-1'), named), done),
    ),
  )
  t.is(codeOf(mesh.request('aa-1', 'image.search', { name: 'planted' })), 'NOT_FOUND')
  t.like(mesh.done('aa-1', 'image.search', { name: 'bb/planted' }), { image })
  const { stolen } = mesh.done('aa-1', 'peer.remove', { name: 'bb/bb-1', stolenMs: 0, dryRun: true })
  t.regex(stolen?.exposed.join() ?? '', /may have kept of aa\/till/)
})

long('the VMs that had moved to a site are given up with it', (t) => {
  const mesh = new Shops()
  t.is(mesh.ended('aa-1', 'vm.move', { name: mesh.till('aa'), to: 'bb' }), 'ok')
  mesh.host('bb-1').cutPower()
  mesh.run(30_000)
  mesh.done('aa-1', 'peer.remove', { name: 'bb/bb-1', force: true })
  mesh.done('aa-1', 'site.remove', { name: 'bb', force: true })
  mesh.run(10_000)
  t.deepEqual(mesh.done('aa-1', 'vm.list'), [])
})

long('no peer follows the recovery of a limited site until its root confirms it', (t) => {
  const mesh = new Shops()
  const before = mesh.generation('aa-1')
  const shop = mesh.host('bb-1')
  shop.kill()
  shop.recover('mesh', () => shop.start())
  mesh.run(40_000)
  t.is(codeOf(mesh.request('bb-1', 'peer.remove', { name: 'aa/aa-1', force: true })), 'ok')
  mesh.run(20_000)
  t.deepEqual(['aa-1', 'cc-1'].map(mesh.generation), [before, before])
  t.is(codeOf(mesh.request('aa-1', 'token.create')), 'ok')

  mesh.host('aa-1').kill()
  const generation = printGeneration(mesh.generation('bb-1'))
  t.like(
    mesh.done('cc-1', 'problems').find(({ kind }) => kind === 'unconfirmed-recovery'),
    { next: ['godwit', 'raft', 'confirm', generation] },
  )
  mesh.done('cc-1', 'raft.confirm', { generation })
  mesh.until('cc follows', () => mesh.generation('cc-1') === mesh.generation('bb-1'), 60_000)
})

long('a limited site follows the recovery of a trusted one, and fails over with a witness there', (t) => {
  const mesh = new Shops(1, 2)
  t.is(codeOf(mesh.request('bb-1', 'site.witness', { name: 'bb', peer: 'cc-1' })), 'USAGE')
  mesh.done('bb-1', 'site.witness', { name: 'bb', peer: 'aa-1' })
  const vm = mesh.till('bb')
  mesh.done('bb-1', 'vm.protect', { name: vm, changes: { rpo: '0' }, failover: 'automatic' })
  mesh.until('it is armed', () => mesh.vm('bb-1', vm)?.pair?.state === 'armed', 120_000)
  const office = mesh.host('aa-1')
  office.kill()
  office.recover('mesh', () => office.start())
  mesh.until(
    'bb follows',
    () => office.running && mesh.generation('bb-1') === mesh.generation('aa-1'),
    60_000,
  )
  mesh.run(30_000)
  const [host = ''] = mesh.whereRuns(vm)
  mesh.host(host).cutPower()
  mesh.until('the standby runs it', () => mesh.whereRuns(vm).some((each) => each !== host), 60_000)
})

test('a prune does not take a copy at a limited site for one that other sites can fetch', (t) => {
  const mesh = new Shops()
  t.is(mesh.ended('bb-1', 'image.pull', { name: 'aa/base' }), 'ok')
  mesh.done('aa-1', 'image.prune')
  t.is(mesh.ended('cc-1', 'image.pull', { name: 'aa/base' }), 'ok')
})
