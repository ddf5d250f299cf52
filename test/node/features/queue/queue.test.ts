/** Queued commands and sealed user data in a simulated mesh, whose site bb is cut off. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import test from 'ava'
import { type Answer, OPERATIONS } from '../../../../node/rpc/operations.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { applyMesh } from '../../../../node/state/mesh-machine.ts'
import { openIn, verdictOn, versionOf } from '../../../../node/state/queue.ts'
import { applySite } from '../../../../node/state/site-machine.ts'
import type { SiteVm } from '../../../../node/state/site.ts'
import { seal } from '../../../../node/vm/user-data/envelope.ts'
import { withSealed } from '../../../../node/vm/user-data/sealed-user-data.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { newUlid } from '../../../../protocols/ids.ts'
import { QUEUED_KEPT, SITE_QUEUED_MAX } from '../../../../protocols/limits.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { simSealingKeys } from '../../../../simulator/user-data.ts'
import { long } from '../../../tier.ts'
import { Mesh } from '../../mesh.ts'

class Shop extends Mesh {
  constructor(peers: number, vms: readonly string[]) {
    super([peers, peers])
    for (const name of vms)
      this.value('aa-1', 'vm.create', { spec: specNamed(name), site: 'bb', start: true })
    this.run(15_000)
  }

  cut(): void {
    this.cluster.network.cutSite('bb')
  }

  queue(method: string, name: string, params: object = {}, more: object = {}): string {
    const images = method === 'vm.create' ? ['base'] : undefined
    const { waiting } = this.value<Answer<'queue.look'>>('aa-1', 'queue.look', { name: `bb/${name}`, images })
    assert(waiting)
    const { detail: _, jobs: __, ...terms } = waiting
    const order = { ...terms, method, params, project: 'default', expiresMs: this.in(3_600_000), ...more }
    return this.value<JobView>('aa-1', 'queue.add', order).id
  }

  in(ms: number): number {
    return Math.round(this.context('aa-1').ports.clock.wallMs()) + ms
  }

  sealed(host: string, values: Record<string, string>, project = 'default'): string {
    const keys = [simSealingKeys('').of(this.host(host).terms.id)]
    return seal(new Map(Object.entries(values)), { site: host.slice(0, 2), project }, keys, () =>
      randomBytes(32),
    )
  }

  results(jobs: readonly string[]): string[] {
    return jobs
      .map((name) => this.value<JobView>('aa-1', 'job.show', { name }))
      .map(({ code, state }) => code || state)
  }

  drained(): void {
    this.until(
      'the queue is empty',
      () => openIn(this.context('aa-1').agreement.mesh.state).length === 0,
      300_000,
    )
  }

  named(name: string): SiteVm {
    return (
      Object.values(this.context('bb-1').agreement.site.state.vms).find((vm) => vm.name === name) ??
      assert.fail(name)
    )
  }

  /** The spec with which its guest was started. */
  started(host: string, name: string): string {
    return this.context(host).vms.startedSpec(this.named(name).id) ?? ''
  }
}

const withUserData = (name: string, userData: string): object => ({
  ...specNamed(name),
  cloudInit: { userData },
})

test('commands are carried out in their order, or refused, expired or cancelled', (t) => {
  const mesh = new Shop(1, ['till', 'sign'])
  t.deepEqual(mesh.value('aa-1', 'queue.look', { name: 'bb/till' }), {})
  mesh.cut()
  mesh.host('aa-1').kill()
  mesh.host('aa-1').start()
  mesh.run(5_000)
  mesh.value('bb-1', 'vm.set', { name: 'sign', changes: { cpus: 2 } })
  const sealed = mesh.sealed('bb-1', { 'user-data': '#cloud-config\npassword: swordfish' })
  const expected = {
    [mesh.queue('vm.stop', 'till')]: 'done',
    [mesh.queue('vm.delete', 'till')]: 'CANCELLED',
    [mesh.queue('vm.delete', 'till', {}, { expiresMs: mesh.in(2_000) })]: 'EXPIRED',
    [mesh.queue('vm.delete', 'till', {}, { project: 'other' })]: 'VM_CHANGED',
    [mesh.queue('vm.set', 'till', { changes: { memoryMiB: 512 } })]: 'done',
    [mesh.queue('vm.set', 'till', { changes: { memoryMiB: 512 } })]: 'done',
    [mesh.queue('vm.start', 'till')]: 'done',
    [mesh.queue('vm.delete', 'sign')]: 'VM_CHANGED',
    [mesh.queue('vm.create', 'kiosk', { spec: withUserData('kiosk', ''), start: false }, { sealed })]: 'done',
    [mesh.queue('vm.start', 'kiosk')]: 'done',
  }
  const jobs = Object.keys(expected)
  const [stop = '', cancelled] = jobs
  mesh.value('aa-1', 'job.cancel', { name: cancelled })
  mesh.run(3_000)
  t.deepEqual(mesh.results(jobs.slice(0, 3)), ['pending', 'CANCELLED', 'EXPIRED'])
  t.throws(() => mesh.queue('vm.create', 'open', { spec: withUserData('open', 'a') }), {
    message: /envelope/,
  })
  t.throws(() => mesh.queue('vm.stop', 'none'), { message: /NOT_FOUND/ })
  const log = structuredClone(mesh.context('aa-1').agreement.mesh.state)

  mesh.cluster.network.heal()
  mesh.drained()
  t.deepEqual(mesh.results(jobs), Object.values(expected))
  t.regex(mesh.started('bb-1', 'till'), /"memoryMiB":512/)
  t.regex(mesh.started('bb-1', 'kiosk'), /swordfish/)
  t.is(specOf(mesh.named('sign')).cpus, 2)
  t.like(mesh.answer('aa-1', 'job.cancel', { name: stop }), { failure: { code: 'NOT_PENDING' } })

  // The entry of a deposed leader comes late, also after its verdict was forgotten.
  const site = structuredClone(mesh.context('bb-1').agreement.site.state)
  const till = mesh.named('till')
  const late = { kind: 'vm-delete', vm: till.id, queued: { id: stop, seen: versionOf(till) } } as const
  const idAt = (at: number): string => newUlid(mesh.in(at), () => 0)
  t.like(applySite(site, late), { failure: { code: 'NOT_PENDING' } })
  t.like(applySite(site, { ...late, queued: { id: idAt(0), seen: 'other' } }), {
    failure: { code: 'VM_CHANGED' },
  })
  for (let at = 0; at < QUEUED_KEPT; at++) applySite(site, { kind: 'queue-settle', id: idAt(at) })
  t.is(verdictOn(site, stop), undefined)
  t.like(applySite(site, late), { failure: { code: 'NOT_PENDING' } })

  const [first = assert.fail()] = openIn(log)
  for (let at = 0; at < SITE_QUEUED_MAX; at++) applyMesh(log, { ...first, kind: 'queue-add', id: idAt(at) })
  t.is(openIn(log).length, SITE_QUEUED_MAX)
})

for (const moment of ['taken', 'proposed', 'decided'] as const)
  long(`each command is carried out once though both leaders die when it is ${moment}`, (t) => {
    const mesh = new Shop(3, [])
    mesh.run(60_000)
    const { cluster } = mesh
    // The side that keeps the mesh's majority queues.
    const voters = cluster.voters('mesh', cluster.leader('mesh') ?? assert.fail())
    assert(voters.filter((host) => cluster.hostsOf('aa').includes(host)).length > voters.length / 2)
    mesh.cut()
    mesh.run(20_000)
    const create = (): string => mesh.queue('vm.create', 'till', { spec: specNamed('till') })
    const jobs = [
      create(),
      mesh.queue('vm.delete', 'till'),
      create(),
      mesh.queue('vm.set', 'till', { changes: { cpus: 2 } }),
    ]
    cluster.network.heal()
    const leader = () =>
      cluster.hostsOf('bb').find(({ node }) => node?.context.agreement.site.role === 'leader')
    for (const id of jobs) {
      const isDue = (): boolean => {
        const { agreement } = leader()?.node?.context ?? {}
        if (!agreement?.mesh.state.queue?.find((each) => each.id === id)?.isTaken) return false
        if (moment === 'taken' || verdictOn(agreement.site.state, id) !== undefined) return true
        return moment === 'proposed' && agreement.site.status().lastIndex > agreement.site.appliedIndex
      }
      mesh.until(`${id} is ${moment}`, isDue, 300_000)
      const dead = new Set([leader(), cluster.leader('mesh')])
      for (const host of dead) host?.kill()
      mesh.run(4_000)
      for (const host of dead) host?.start()
    }
    mesh.run(10_000)
    mesh.drained()
    t.deepEqual(mesh.results(jobs), ['done', 'done', 'done', 'done'])
    t.is(mesh.context('bb-1').agreement.site.state.tombstones?.length, 1)
    t.is(specOf(mesh.named('till')).cpus, 2)
  })

test('secrets open on a host that was no recipient, and neither for another project nor at another site', (t) => {
  const mesh = new Shop(2, [])
  const sealedFor = (host: string, project?: string): string =>
    mesh.sealed(host, { pay: 'swordfish' }, project)
  const create = (name: string, envelope: string): unknown => {
    const spec = withUserData(name, withSealed('#cloud-config\npassword: ${secret.pay}\n', envelope))
    return mesh.value('aa-1', 'vm.create', { spec, host: 'bb-1', start: false })
  }
  const sealAgain = (name: string, host: string, secrets = ['pay']) =>
    mesh.answer('bb-1', 'vm.seal', { name, envelope: sealedFor(host), secrets })
  create('till', sealedFor('bb-2'))
  create('copied', sealedFor('bb-1', 'retail'))
  create('imported', sealedFor('aa-1'))
  mesh.host('bb-2').kill()
  mesh.run(3_000)
  mesh.value('bb-1', 'vm.start', { name: 'till' })
  t.is(
    specOf({ spec: mesh.started('bb-1', 'till') }).cloudInit?.userData,
    '#cloud-config\npassword: "swordfish"\n',
  )
  t.notRegex([...mesh.host('bb-1').userData.values()].join(), /swordfish/)
  t.throws(() => mesh.value('bb-1', 'vm.start', { name: 'copied' }), { message: /another project/ })
  t.throws(() => mesh.value('bb-1', 'vm.start', { name: 'imported' }), {
    message: /vm seal imported --for bb/,
  })
  t.false(sealAgain('imported', 'bb-1', ['other']).ok)
  t.true(sealAgain('imported', 'bb-1').ok)
  mesh.value('bb-1', 'vm.start', { name: 'imported' })
  const stranger = { envelope: sealedFor('bb-1'), host: mesh.host('aa-1').terms.id }
  t.deepEqual(mesh.value('bb-1', 'secrets.share', stranger), { envelope: undefined })

  t.throws(() => mesh.move('bb-1', 'till', 'aa-2'), { message: /SEALED/ })

  // A move begins while the user data is being read.
  const { moves, ports } = mesh.context('bb-1')
  const get = ports.userData.get.bind(ports.userData)
  ports.userData.get = (...terms) => {
    moves.activeMove = () => 'm'
    get(...terms)
  }
  t.like(sealAgain('till', 'aa-1'), { failure: { code: 'BUSY' } })
  ports.userData.get = get
  Reflect.deleteProperty(moves, 'activeMove')

  t.like(sealAgain('till', 'aa-1'), { value: { sites: ['aa', 'bb'] } })
  const { id } = mesh.named('till')
  mesh.movesTo('bb-1', 'till', 'aa-2')
  t.regex(mesh.context('aa-2').vms.startedSpec(id) ?? '', /swordfish/)
})

long('the VMs of a lost site start where they were sealed for, and the others after vm seal', (t) => {
  const mesh = new Shop(1, [])
  const sealedFor = (host: string): string => mesh.sealed(host, { pay: 'swordfish' })
  const sealAgain = (name: string): unknown =>
    mesh.value('aa-1', 'vm.seal', { name, envelope: sealedFor('aa-1'), secrets: ['pay'] })
  const userData = withSealed('#cloud-config\npassword: ${secret.pay}\n', sealedFor('bb-1'))
  const [early = '', late = ''] = ['early', 'late'].map((name) => {
    const spec = { ...withUserData(name, userData), protect: { replicas: ['aa'], rpo: '15s' } }
    return mesh.value<{ id: string }>('aa-1', 'vm.create', { spec, site: 'bb', start: true }).id
  })
  mesh.run(20_000)
  sealAgain(early)
  mesh.run(40_000)
  mesh.host('bb-1').cutPower()
  mesh.run(60_000)
  const order = OPERATIONS['site.recover'].params.parse({ name: 'bb', to: 'aa', force: true }) as object
  const { job } = mesh.value<{ job: string }>('aa-1', 'site.recover', order)
  mesh.until('the recovery ends', () => mesh.job('aa-1', job)?.state !== 'running', 900_000)
  t.regex(JSON.stringify(mesh.job('aa-1', job)), /vm seal late --for aa/)
  t.deepEqual([mesh.whereRuns(early), mesh.whereRuns(late)], [['aa-1'], []])
  sealAgain(late)
  mesh.until('it starts by itself', () => mesh.whereRuns(late).length > 0)
})

for (const [host, year] of [
  ['aa-1', 1970],
  ['aa-1', 2041],
  ['bb-1', 1970],
  ['bb-1', 2041],
] as const)
  test(`a command does not expire because ${host} boots in ${year}`, (t) => {
    const mesh = new Shop(1, ['till'])
    mesh.cut()
    const job = mesh.queue('vm.stop', 'till')
    const setRight = mesh.host(host).setDate(Date.UTC(year, 0))
    mesh.host(host).kill()
    mesh.host(host).start()
    mesh.run(10_000)
    mesh.cluster.network.heal()
    mesh.run(60_000)
    setRight()
    mesh.drained()
    t.deepEqual(mesh.results([job]), ['done'])
  })

test('a bug fails its command, and holds up no later one', (t) => {
  const mesh = new Shop(1, ['till'])
  const { agreement, ports } = mesh.context('bb-1')
  const propose = agreement.proposeSite.bind(agreement)
  // A bug in the journal would end the simulation.
  ports.events.record = () => {}
  agreement.proposeSite = (command, ...rest) =>
    command.kind === 'vm-delete' ? assert.fail('planted') : propose(command, ...rest)
  mesh.cut()
  const jobs = [mesh.queue('vm.delete', 'till'), mesh.queue('vm.stop', 'till')]
  mesh.cluster.network.heal()
  mesh.drained()
  t.deepEqual(mesh.results(jobs), ['INTERNAL', 'done'])
})
