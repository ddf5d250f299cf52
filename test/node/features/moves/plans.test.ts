/** Drains and batches of moves on simulated peers: whatever dies, each VM moves once. */
import test, { type ExecutionContext } from 'ava'
import type { JobView } from '../../../../node/rpc/views.ts'
import type { Plan, Step } from '../../../../node/state/plans.ts'
import { long } from '../../../tier.ts'
import { Mesh } from '../../mesh.ts'

const SITES = [
  { name: 'aa', peers: 3 },
  { name: 'bb', peers: 2 },
]
const NAMES = ['web', 'db']

function meshWith(host: string): { mesh: Mesh; ids: string[] } {
  const mesh = new Mesh(SITES, 3)
  return { mesh, ids: NAMES.map((name) => mesh.running(name, host)) }
}

const batch = (mesh: Mesh, at: string, to: string, more: object = {}): string =>
  mesh.value<{ job: string }>(at, 'vm.move-batch', {
    names: NAMES,
    to,
    mode: 'cold',
    isEager: false,
    ...more,
  }).job

const drain = (mesh: Mesh, at: string, name: string): string =>
  mesh.value<{ job: string }>(at, 'peer.drain', { name, moveTo: 'auto' }).job

const leaderOf = (mesh: Mesh): string =>
  mesh.cluster.hostsOf('aa').find(({ node }) => node?.context.agreement.site.role === 'leader')?.terms.name ??
  ''

const planOf = (mesh: Mesh, id: string): Plan | undefined =>
  mesh.cluster.hosts
    .flatMap(({ node }) =>
      node?.context.agreement.site.role === 'leader' ? [node.context.agreement.site.state.plans?.[id]] : [],
    )
    .find((plan) => plan !== undefined)

const stepIs = (mesh: Mesh, id: string, at: number, state: Step['state']): number =>
  mesh.until(`step ${at} is ${state}`, () => planOf(mesh, id)?.steps[at]?.state === state, 120_000)

function ended(mesh: Mesh, id: string, at = 'bb-2'): JobView {
  for (let look = 0; look < 600 && planOf(mesh, id)?.endedMs === undefined; look++) mesh.run(500)
  mesh.run(3_000)
  return mesh.value(at, 'job.show', { name: id })
}

const movesSince = (mesh: Mesh, id: string): string[] =>
  mesh.cluster.hosts
    .flatMap(({ node }) => node?.context.jobs.list() ?? [])
    .filter(
      ({ kind, startedAt }) =>
        kind === 'move' && startedAt >= mesh.value<JobView>('bb-2', 'job.show', { name: id }).startedAt,
    )
    // A move that begins during an election moves nothing, and the plan repeats it.
    .filter(({ code, state }) => !(state === 'failed' && code === 'NO_LEADER'))
    .map(({ state, subject }) => `${subject} ${state}`)
    .toSorted()

function movedOnce(t: ExecutionContext, mesh: Mesh, id: string, what: string): void {
  t.like(ended(mesh, id), { state: 'done', result: { steps: '2 of 2 done' } }, what)
  t.deepEqual(movesSince(mesh, id), ['db done', 'web done'], what)
}

const MOMENTS = [
  [0, 'pending'],
  [0, 'asked'],
  [0, 'running'],
  [1, 'asked'],
] as const

for (const victim of ['the leader', 'the source', 'the peer where it was typed'])
  (victim === 'the leader' ? test : long)(`a batch moves each VM once though ${victim} is killed`, (t) => {
    const { mesh, ids } = meshWith('aa-3')
    for (const [at, state] of MOMENTS) {
      const [source = ''] = mesh.whereRuns(ids[0] ?? '')
      const follower =
        ['aa-1', 'aa-2', 'aa-3'].find((each) => each !== source && each !== leaderOf(mesh)) ?? ''
      const typed = at === 0 ? follower : 'bb-1'
      // With `auto` a step that ran twice would move its VM on.
      const id = batch(mesh, typed, 'auto')
      stepIs(mesh, id, at, state)
      const host = mesh.host(
        victim === 'the leader' ? leaderOf(mesh) : victim === 'the source' ? source : typed,
      )
      host.kill()
      mesh.run(8_000)
      host.start()
      movedOnce(t, mesh, id, `step ${at} ${state}`)
    }
  })

test('a leader that dies before it records a start does not make the step run twice', (t) => {
  const { mesh } = meshWith('aa-3')
  mesh.value('aa-1', 'raft.transfer', { group: 'site', to: 'aa-2' })
  const { agreement } = mesh.context('aa-2')
  const propose = agreement.proposeSite.bind(agreement)
  agreement.proposeSite = (command, done) =>
    command.kind === 'plan-step' && command.from === 'asked' ? undefined : propose(command, done)
  const id = batch(mesh, 'aa-1', 'auto')
  mesh.until(
    'the move is done',
    () => mesh.job('aa-3', planOf(mesh, id)?.steps[0]?.job ?? '')?.state === 'done',
  )
  mesh.host('aa-2').kill()
  mesh.host('aa-2').start()
  movedOnce(t, mesh, id, '')
})

test('a site finishes a drain that another site has typed, also when it is cut off', (t) => {
  const { mesh, ids } = meshWith('aa-3')
  mesh.value('aa-3', 'vm.set', { name: 'db', changes: { policy: 'pinned' } })
  mesh.running('mail', 'aa-3')
  mesh.run(15_000)
  const id = drain(mesh, 'bb-1', 'aa-3')
  mesh.cluster.network.cutSite('aa')
  const job = ended(mesh, id, 'aa-1')
  t.like(job, { kind: 'drain', subject: 'aa-3', state: 'failed', code: 'STEPS_FAILED' })
  t.deepEqual(job.steps?.map(({ error, name, state }) => `${name} ${state} ${error}`).toSorted(), [
    'db failed db cannot move: it is pinned to its host',
    'mail done ',
    'web done ',
  ])
  t.deepEqual(mesh.whereRuns(ids[1] ?? ''), ['aa-3'])
})

long('a batch waits for a link that is cut as a move begins, and fails at once if it was cut before', (t) => {
  const { mesh } = meshWith('aa-3')
  const { network } = mesh.cluster
  network.cutSite('bb')
  mesh.run(60_000)
  t.like(ended(mesh, batch(mesh, 'aa-1', 'bb'), 'aa-1'), { state: 'failed', code: 'MOVE_REFUSED' })
  network.heal()
  mesh.run(60_000)
  const id = batch(mesh, 'aa-1', 'bb')
  stepIs(mesh, id, 0, 'running')
  network.cutSite('bb')
  mesh.run(90_000)
  network.heal()
  t.like(ended(mesh, id), { state: 'done' })
  t.deepEqual(movesSince(mesh, id), ['db done', 'web done', 'web failed'], 'the first job met the cut')
})

test('a cancel from another site, or the end of the drain, leaves the VMs where they are', (t) => {
  const { mesh, ids } = meshWith('aa-3')
  for (const host of ['aa-1', 'aa-2']) mesh.slowDisks(host, 5_000)
  for (const [method, params] of [
    ['job.cancel', { name: 'aa-3' }],
    ['peer.drain', { name: 'aa-3', undo: true }],
  ] as const) {
    const id = drain(mesh, 'aa-1', 'aa-3')
    t.is(drain(mesh, 'aa-2', 'aa-3'), id, 'typed again, it is the same job')
    stepIs(mesh, id, 0, 'running')
    mesh.value('bb-1', method, params)
    t.like(ended(mesh, id), { state: 'cancelled', result: { steps: '0 of 2 done' } }, method)
    mesh.run(10_000)
    t.deepEqual(
      ids.flatMap((vm) => mesh.whereRuns(vm)),
      ['aa-3', 'aa-3'],
      method,
    )
  }
})

test('one batch takes VMs of several sites, and names one that does not exist', (t) => {
  const mesh = new Mesh(SITES, 3)
  const ids = [mesh.running('web', 'aa-3'), mesh.running('db', 'bb-1')]
  mesh.run(15_000)
  const job = ended(mesh, batch(mesh, 'aa-1', 'bb-2', { names: [...NAMES, 'typo'] }))
  t.deepEqual(
    job.steps?.map(({ code, state }) => `${state} ${code}`),
    ['done ', 'done ', 'failed NOT_FOUND'],
  )
  t.deepEqual(
    ids.flatMap((vm) => mesh.whereRuns(vm)),
    ['bb-2', 'bb-2'],
  )
})

test('a plan from another site takes no VM from a host that is closed to other sites', (t) => {
  const { mesh, ids } = meshWith('aa-3')
  Object.assign(mesh.context('aa-3').config, { guestAccess: 'site' })
  mesh.run(15_000)
  for (const leader of ['aa-2', 'aa-3']) {
    mesh.value('aa-1', 'raft.transfer', { group: 'site', to: leader })
    t.like(ended(mesh, batch(mesh, 'bb-1', 'bb', { isEager: true })), { code: 'GUESTS_CLOSED' }, leader)
  }
  t.deepEqual(
    ids.flatMap((vm) => mesh.whereRuns(vm)),
    ['aa-3', 'aa-3'],
  )
  t.like(ended(mesh, batch(mesh, 'aa-1', 'bb')), { state: 'done' })
})

test('a drain to a place that cannot be meant changes nothing', (t) => {
  const mesh = new Mesh()
  const drained = (moveTo: string) => mesh.answer('aa-1', 'peer.drain', { name: 'aa-2', moveTo })
  t.like(drained('nowhere'), { failure: { code: 'NOT_FOUND', what: 'peer or site' } })
  t.like(drained('aa-2'), { failure: { code: 'USAGE' } })
  t.like(mesh.value('aa-1', 'peer.show', { name: 'aa-2' }), { draining: false })
})

test('a plan that is cancelled while its leader looks for a VM asks for no forecast', (t) => {
  const { mesh } = meshWith('aa-2')
  const { agreement, rpc } = mesh.context(leaderOf(mesh))
  const call = rpc.call.bind(rpc)
  const late = [] as (() => void)[]
  rpc.call = (peer, method, params, done, options) =>
    call(
      peer,
      method,
      params,
      method === 'vm.show' && agreement.site.state.plans ? (outcome) => late.push(() => done(outcome)) : done,
      options,
    )
  const id = batch(mesh, leaderOf(mesh), 'bb')
  mesh.until('the leader looks', () => late.length > 0)
  mesh.value('aa-2', 'job.cancel', { name: id, force: false })
  mesh.until('the plan has ended', () => planOf(mesh, id)?.endedMs !== undefined)
  for (const answer of late) answer()
  t.like(ended(mesh, id), { state: 'cancelled' })
})
