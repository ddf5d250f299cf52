import test from 'ava'
import { type Answer, type Method, OPERATIONS } from '../../node/rpc/operations.ts'
import { snapshotting } from '../../node/features/placement/site-snapshot.ts'
import type { JobView } from '../../node/rpc/views.ts'
import { describeFailure } from '../../protocols/errors.ts'
import { specNamed } from '../../simulator/operators.ts'
import { Mesh } from '../node/mesh.ts'
import { long } from '../tier.ts'
import { seedsReachAll } from './seeds.ts'
import { Restart } from '../../node/cluster/peers/restart.ts'
import { finish } from '../../node/placement/planner/work.ts'
import { must } from '../../protocols/outcome.ts'

class Site extends Mesh {
  constructor(peers: number, others = 1) {
    super([{ name: 'aa', peers }, ...(others > 0 ? [{ name: 'bb', peers: others }] : [])])
    this.run(15_000)
  }

  get<M extends Method>(at: string, method: M, params: object = {}): Answer<M> {
    return must(this.typed<Answer<M>>(at, method, params))
  }

  refusal(at: string, method: Method, params: object): string {
    const outcome = this.typed(at, method, params)
    return outcome.ok ? '' : describeFailure(outcome.failure)
  }

  ended(at: string, name: string): JobView {
    for (let n = 0; ; n++) {
      const job = this.answer<JobView>(at, 'job.show', { name })
      if (job.ok && job.value.state !== 'running') return job.value
      if (n > 400) throw new Error(JSON.stringify(job))
      this.run(1_000)
    }
  }

  /** @returns The error of the job; empty if it is done. */
  does(at: string, method: Method, name: string, more = {}): string {
    return this.ended(at, (this.get(at, method, { name, ...more }) as { job: string }).job).error
  }

  vmOn(host: string, name: string, spec = {}): string {
    const { id } = this.get(host, 'vm.create', { spec: { ...specNamed(name), ...spec }, host, start: true })
    this.until(`${name} runs`, () => this.whereRuns(id).length > 0)
    return id
  }

  stateOf(name: string, at = 'aa-1'): string {
    return this.context(at).observation.liveness.stateOf(this.host(name).terms.id)
  }

  wakes(name: string, at = 'aa-1', ms = 120_000): void {
    this.until(`${name} is back`, () => this.stateOf(name, at) === 'alive', ms)
  }

  planned(name: string, at = 'aa-1') {
    return finish(snapshotting(this.context(at))).hosts.find((host) => host.name === name)
  }
}

for (const command of ['power-off', 'suspend'] as const)
  (command === 'suspend' ? test : long)(
    `${command}: the leader hands everything over, is missed by nobody, and is woken`,
    (t) => {
      const site = new Site(2)
      site.host('aa-1').power.command = command
      const web = site.vmOn('aa-1', 'web')
      t.is(site.does('aa-1', 'vm.snapshot', 'web'), '')
      t.deepEqual(site.get('bb-1', 'peer.sleep', { name: 'aa-1', dryRun: true }).steps.slice(0, 3), [
        'move web',
        'hand over the image base and the recovery points of web',
        'give up its vote in mesh and site/aa',
      ])
      t.is(site.does('bb-1', 'peer.sleep', 'aa-1'), '')
      t.true(site.host('aa-1').power.isOff)
      t.deepEqual(site.whereRuns(web), ['aa-2'])
      site.run(40_000)
      for (const at of ['aa-2', 'bb-1']) {
        const startMs = site.world.nowMs
        t.like(site.get(at, 'peer.show', { name: 'aa-1' }), {
          state: 'asleep',
          stale: false,
          outOfSightSince: null,
        })
        t.deepEqual(site.get(at, 'problems'), [])
        t.deepEqual(site.get(at, 'job.list-all').missing, [])
        t.like(site.get(at, 'point.list', { name: 'web', snapshots: true }), {
          missing: [],
          points: { length: 1 },
        })
        t.true(site.get(at, 'image.locations', { name: 'base' }).every(({ why }) => why === ''))
        t.true(site.world.nowMs - startMs < 1_500)
      }
      t.false(site.host('bb-1').peer?.transport.kept().has(site.host('aa-1').terms.id))
      t.regex(site.refusal('bb-1', 'peer.sleep', { name: 'aa-2' }), /no other host of its site/)
      t.is(site.planned('aa-1', 'aa-2')?.state, 'asleep')
      t.is(site.does('bb-1', 'peer.wake', 'aa-1'), '')
      t.like(site.planned('aa-1', 'aa-2'), { state: 'awake', maySleep: true })
      site.wakes('aa-1', 'bb-1', 5_000)
      site.run(20_000)
      for (const at of ['aa-1', 'aa-2', 'bb-1'])
        t.notRegex(JSON.stringify(site.get(at, 'events', { limit: 1_000 })), /does not answer/)
    },
  )

long('only a wake that Godwit has caused allows sleep by policy, and a failed one ends that', (t) => {
  const site = new Site(2, 0)
  const { power } = site.host('aa-2')
  t.is(site.does('aa-1', 'peer.sleep', 'aa-2'), '')
  power.pressButton()
  site.wakes('aa-2')
  t.false(site.planned('aa-2')?.maySleep)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-2', { test: true }), '')
  t.true(site.planned('aa-2')?.maySleep)
  power.isDeaf = true
  t.regex(
    site.does('aa-1', 'peer.sleep', 'aa-2', { test: true }),
    /not woken: it has not answered within 120 s/,
  )
  site.run(3_000)
  t.regex(JSON.stringify(site.get('aa-1', 'problems')), /aa-2 at aa does not answer/)
  site.host('aa-1').power.hasHook = true
  site.wakes('aa-2')
  t.false(site.planned('aa-2')?.maySleep)
})

long('a sleep that cannot be is refused, or undone', (t) => {
  const site = new Site(3, 0)
  const { power } = site.host('aa-2')
  const refusal = (): string => site.refusal('aa-1', 'peer.sleep', { name: 'aa-2' })
  power.command = 'none'
  t.regex(refusal(), /no sleep.command/)
  Object.assign(power, { command: 'fail', hasCard: false })
  t.regex(refusal(), /no peer could wake it/)
  site.host('aa-3').power.hasHook = true
  t.regex(site.does('aa-1', 'peer.sleep', 'aa-2'), /stays awake: sleep.command failed/)
  power.command = 'nothing'
  t.regex(site.does('aa-1', 'peer.sleep', 'aa-2'), /still answers/)
  power.command = 'power-off'
  const { job } = site.get('aa-1', 'peer.sleep', { name: 'aa-2' })
  site.get('aa-1', 'job.cancel', { name: job })
  t.is(site.ended('aa-1', job).state, 'cancelled')
  site.until('three vote again', () => site.cluster.voters('site', site.host('aa-1')).length === 3, 120_000)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-2'), '')
  t.regex(site.refusal('aa-1', 'peer.sleep', { name: 'aa-3' }), /no other peer can wake aa-2/)
  site.vmOn('aa-1', 'pin', { policy: 'pinned' })
  t.regex(site.refusal('aa-1', 'peer.sleep', { name: 'aa-1' }), /pin is pinned/)
})

long('a standby hands its copy over, three voters stay awake, and a lost one is replaced', (t) => {
  const site = new Site(4, 0)
  const db = site.vmOn('aa-1', 'db', { protect: { rpo: '0' }, failover: 'automatic' })
  const armed = (): number =>
    site.until('db is armed', () => site.vm('aa-1', db)?.pair?.state === 'armed', 180_000)
  const standby = (): string =>
    site.cluster.hosts.find(({ terms }) => terms.id === site.vm('aa-1', db)?.pair?.standby)?.terms.name ?? ''
  armed()
  const first = standby()
  t.is(site.does('aa-1', 'peer.sleep', first), '')
  armed()
  t.not(standby(), first)
  t.regex(site.refusal('aa-1', 'peer.sleep', { name: standby() }), /three voters/)
  site.host(standby()).cutPower()
  site.wakes(first)
})

long('replicas go to another host of the site, unless the rule names the host', (t) => {
  const site = new Site(1, 2)
  const web = site.vmOn('aa-1', 'web', { protect: { replicas: ['bb'], rpo: '1m' } })
  const held = (at: string): string[] =>
    site
      .context(at)
      .points.holdings.of(web)
      .map(({ point }) => point.id)
  site.run(30_000)
  const [holder, heir] = held('bb-1').length > 0 ? ['bb-1', 'bb-2'] : ['bb-2', 'bb-1']
  const newest = held(holder).at(-1) ?? ''
  t.is(site.does('aa-1', 'peer.sleep', holder), '')
  t.true(held(heir).includes(newest))
  site.run(120_000)
  t.deepEqual(site.get('aa-1', 'problems'), [])
  site.vmOn('aa-1', 'db', { protect: { replicas: [holder], rpo: '1m' } })
  site.wakes(holder)
  site.run(30_000)
  t.regex(site.does('aa-1', 'peer.sleep', holder), /the rule of db keeps its replicas there/)
})

long('a site that is cut off puts hosts without a vote in the mesh to sleep, and wakes them', (t) => {
  const site = new Site(3, 3)
  site.run(90_000)
  const voters = site.cluster.voters('mesh', site.host('aa-1'))
  const small = voters.filter(({ terms }) => terms.site === 'aa').length === 1 ? 'aa' : 'bb'
  const named = (votes: boolean): string =>
    site.cluster.hostsOf(small).find((host) => voters.includes(host) === votes)?.terms.name ?? ''
  const voter = named(true)
  const spare = named(false)
  site.cluster.network.cutSite(small)
  site.run(60_000)
  t.regex(site.refusal(spare, 'peer.sleep', { name: voter }), /votes in the mesh's group/)
  t.is(site.does(voter, 'peer.sleep', spare, { test: true }), '')
  t.is(site.does(voter, 'peer.sleep', spare), '')
  site.cluster.network.heal()
  site.until(
    'the others know',
    () => site.stateOf(spare, small === 'aa' ? 'bb-1' : 'aa-1') === 'asleep',
    120_000,
  )
})

long('a host is woken for an upgrade, for the VMs of a lost host, and without a majority', (t) => {
  const site = new Site(3, 0)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-3'), '')
  Object.assign(site.context('aa-2').config, { version: 'next' })
  site.wakes('aa-3')
  t.false(site.planned('aa-3')?.maySleep)
  for (const host of ['aa-1', 'aa-2']) site.vmOn(host, `on-${host}`, { memoryMiB: 10_000 })
  t.is(site.does('aa-1', 'peer.sleep', 'aa-3'), '')
  const leader = (): string => site.cluster.leader('site')?.terms.name ?? ''
  const follower = (): string => (leader() === 'aa-1' ? 'aa-2' : 'aa-1')
  const lost = site.host(follower())
  lost.cutPower()
  site.wakes('aa-3', leader())
  lost.start()
  site.run(60_000)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-3'), '')
  const left = follower()
  site.host(leader()).cutPower()
  site.run(20_000)
  t.is(site.does(left, 'peer.wake', 'aa-3'), '')
  t.is(site.stateOf('aa-3', left), 'alive')
})

test('a wake without a majority ends with its cancel, so that the next order does not join it', (t) => {
  const site = new Site(3, 0)
  for (const host of ['aa-2', 'aa-3']) site.host(host).cutPower()
  site.run(20_000)
  const { job } = site.get('aa-1', 'peer.wake', { name: 'aa-3' })
  const { jobs } = site.context('aa-1')
  t.true(jobs.cancel(job))
  t.is(jobs.get(job)?.state, 'cancelled')
})

long('a drain and a copy wake the only host with room, and a dry run does not', (t) => {
  const site = new Site(3, 0)
  const [web = ''] = ['aa-1', 'aa-2'].map((host) => site.vmOn(host, `on-${host}`, { memoryMiB: 10_000 }))
  t.is(site.does('aa-1', 'peer.sleep', 'aa-3'), '')
  t.regex(site.refusal('aa-1', 'peer.sleep', { name: 'aa-2' }), /no host can take on-aa-2/)
  const spec = { ...specNamed('new'), memoryMiB: 10_000 }
  t.like(site.get('aa-2', 'vm.create', { spec, start: true, dryRun: true }), { host: 'aa-3', wakes: true })
  t.is(site.refusal('aa-2', 'vm.create', { spec, start: true }), 'new needs aa-3, which is asleep')
  t.regex(site.refusal('aa-2', 'vm.forecast', { name: 'on-aa-1', to: 'aa-3' }), /needs aa-3/)
  t.is(site.host('aa-3').power.signals, 0)
  t.is(site.does('aa-2', 'peer.drain', 'aa-1', { moveTo: 'auto' }), '')
  t.deepEqual(site.whereRuns(web), ['aa-3'])
  site.get('aa-2', 'peer.drain', { name: 'aa-1', undo: true })
  t.is(site.does('aa-2', 'peer.sleep', 'aa-1'), '')
  t.is(site.does('aa-2', 'vm.copy', 'on-aa-2', { as: 'copy' }), '')
  t.is(site.get('aa-2', 'vm.show', { name: 'copy' }).vm.host, 'aa-1')
})

long('a site that has lost its only voter wakes its hosts', (t) => {
  const site = new Site(3, 0)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-3'), '')
  const [voter] = site.cluster.voters('site', site.host('aa-1'))
  const left = voter?.terms.name === 'aa-1' ? 'aa-2' : 'aa-1'
  voter?.cutPower()
  site.wakes('aa-3', left, 240_000)
})

long('a rolling restart wakes the host that has to take its vote', (t) => {
  const site = new Site(2, 0)
  t.is(site.does('aa-1', 'peer.sleep', 'aa-2'), '')
  const host = site.host('aa-1')
  const ends = [] as object[]
  new Restart(
    {
      clock: site.world.clock(),
      dice: () => 0,
      ask: (method, params, done) =>
        site.cluster.ask(host, method, OPERATIONS[method].params.parse(params) as object, done),
      run: (done) => host.stop(() => host.start(() => done(''))),
      hold: () => {},
      say: () => {},
    },
    300_000,
    false,
    (end) => ends.push(end),
  ).start()
  site.until('the restart ends', () => ends.length > 0, 300_000)
  t.deepEqual(ends, [{}])
  t.is(site.stateOf('aa-2'), 'alive')
})

long('the only relay of a peer stays awake; one that sleeps can be removed', (t) => {
  const site = new Site(2)
  const relayBy = (...relays: string[]): void => {
    const addresses = relays.map((name) => `/ip4/192.0.2.1/tcp/1/p2p/${site.host(name).terms.id}/p2p-circuit`)
    Object.assign(site.host('bb-1').plug().transport, { addresses: () => addresses })
    site.run(5_000)
  }
  relayBy('aa-2')
  t.regex(site.does('aa-1', 'peer.sleep', 'aa-2'), /the only relay of bb-1/)
  relayBy('aa-1', 'aa-2')
  t.is(site.does('aa-1', 'peer.sleep', 'aa-2'), '')
  site.get('bb-1', 'peer.remove', { name: 'aa/aa-2' })
  site.run(5_000)
  t.deepEqual(site.context('aa-1').agreement.site.state.sleep, {})
})

long('a failover asks for the host that sleeps, and the VM starts there', (t) => {
  const site = new Site(4, 0)
  const web = site.vmOn('aa-2', 'web', { protect: { replicas: ['aa-1'], rpo: '1m' } })
  t.is(site.does('aa-1', 'peer.sleep', 'aa-4'), '')
  site.host('aa-2').cutPower()
  site.run(20_000)
  const order = { to: 'aa-4', force: true }
  t.is(site.refusal('aa-1', 'vm.failover', { name: 'web', ...order }), 'web needs aa-4, which is asleep')
  t.is(site.does('aa-1', 'peer.wake', 'aa-4'), '')
  t.is(site.does('aa-1', 'vm.failover', 'web', order), '')
  t.deepEqual(site.whereRuns(web), ['aa-4'])
})

long('hosts sleep and wake while leaders die, the power fails and links are cut', (t) => {
  seedsReachAll(t, { scenario: 'sleep', peers: 6, seeds: 8 })
})
