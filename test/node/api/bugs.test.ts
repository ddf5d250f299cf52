/** Bugs that are planted in a running peer: which end only their request, job or stream, and which end the peer. */
import test from 'ava'
import { followEvents } from '../../../node/features/monitoring/events/follow.ts'
import { proposeSpec } from '../../../node/features/vms/changes.ts'
import type { Node } from '../../../node/compose.ts'
import { must } from '../../../protocols/outcome.ts'
import { formed } from '../features/monitoring/shops.ts'
import { guardChannel } from '../../../node/base/events/stream-guards.ts'
import { localChannels } from '../../../node/drivers/guest-access/local-channel.ts'
import { World } from '../../../simulator/world.ts'

/** Makes the next call of a method throw. */
function plant<T extends object>(part: T, method: keyof T): void {
  const real = part[method]
  const broken = (): never => {
    part[method] = real
    throw new TypeError('planted')
  }
  Object.assign(part, { [method]: broken })
}

test('a bug in a later callback ends its request, and is a problem at other sites once it repeats', (t) => {
  const { ask, host, kinds, node, pass, wait } = formed()
  host.failsOnBug = false
  for (const expected of [[], ['peer-bug']]) {
    plant(node.context.vms, 'resetFailures')
    t.like(ask('vm.start', { name: 'till' }), { failure: { code: 'INTERNAL', why: 'planted' } })
    t.is(node.context.powerCommands.size, 0)
    pass(30_000)
    t.deepEqual(kinds(), expected)
  }
  t.is(host.bugs.length, 2)
  wait<void>((done) => host.stop(done))
  wait<void>((done) => host.start(() => done()))
  pass(30_000)
  t.deepEqual(kinds(), [])
})

test('a bug ends its job, which releases what it held', (t) => {
  const { ask, host, node, pass } = formed()
  host.failsOnBug = false
  plant(node.context.points.capturer, 'capture')
  for (const end of [{ state: 'failed', code: 'INTERNAL' }, { state: 'done' }]) {
    const { job } = must(ask('vm.snapshot', { name: 'till', snapshot: 'monday' })) as { job: string }
    pass(5_000)
    t.like(node.context.jobs.get(job), end)
  }
  t.is(host.bugs.filter((line) => line.startsWith('a bug has ended')).length, 1)
})

test('a stream stays with its VM when a namesake appears, and a bug ends only the stream', (t) => {
  const { ask, cluster, create, pass } = formed()
  const office = cluster.host('office-1')
  const node = office.node as Node
  const seen: string[] = []
  const query = { vm: 'till', whole: true, level: 'info', limit: 100 } as const
  followEvents(
    node.context,
    query,
    ({ site }) => seen.push(site),
    () => seen.push('the end'),
  )
  create('kiosk-1')
  must(ask('vm.stop', { name: 'till' }))
  pass(20_000)
  t.deepEqual([...new Set(seen)], ['shop'])
  office.failsOnBug = false
  plant(node.context.history, 'copied')
  pass(20_000)
  t.is(seen.at(-1), 'the end')
})

test('a bug fails a simulation, and one in a log ends the peer', (t) => {
  const { ask, host, node, pass } = formed()
  plant(node.context.vms, 'resetFailures')
  t.throws(() => ask('vm.start', { name: 'till' }), { message: /a bug has ended vm.start/ })
  host.failsOnBug = false
  pass(1_000)
  plant(host.store, 'write')
  t.throws(() => ask('vm.stop', { name: 'till' }), { message: 'planted' })
})

test("a request changes no spec while one of the peer's own loops does", (t) => {
  const { node, pass } = formed()
  const vm = Object.values(node.context.agreement.site.state.vms)[0]!
  const command = { kind: 'vm-spec', vm: vm.id, name: vm.name, spec: vm.spec } as const
  const ends: string[] = []
  for (const what of ['a loop', 'a request'])
    node.context.bugs
      .runner(what)
      .run(proposeSpec(node.context, vm, command, command), (outcome) =>
        ends.push(outcome.ok ? 'ok' : outcome.failure.code),
      )
  pass(5_000)
  t.deepEqual(ends, ['BUSY', 'ok'])
})

test('a bug at either end of a move that has not touched its guest ends only the move', (t) => {
  const { ask, cluster, host, node, pass } = formed()
  const kiosk = cluster.host('kiosk-1')
  host.failsOnBug = false
  kiosk.failsOnBug = false
  const hour = (new Date(node.context.ports.clock.wallMs()).getUTCHours() + 12) % 23
  const window = { from: hour * 60, until: hour * 60 + 30 }
  for (const plantBug of [
    () => plant(node.context.vms.moving, 'noteOf'),
    () => plant((kiosk.node as Node).context.vms.moving, 'arrived'),
  ]) {
    const { job } = must(ask('vm.move', { name: 'till', to: 'kiosk', window })) as { job: string }
    pass(5_000)
    plantBug()
    pass(10_000)
    t.like(node.context.jobs.get(job), { state: 'failed' })
    t.like(must(ask('vm.list')), [{ site: 'shop', state: 'running', job: '' }])
  }
})

test('a bug in any phase of a download fails its job, and a later download succeeds', (t) => {
  const { ask, cluster, pass } = formed()
  const kiosk = cluster.host('kiosk-1')
  const { jobs, ports } = (kiosk.node as Node).context
  kiosk.failsOnBug = false
  const pull = () => {
    const { job } = must(ask('image.pull', { name: 'base' }, 'kiosk-1')) as { job: string }
    pass(10_000)
    return jobs.get(job)
  }
  for (const [port, method] of [
    [ports.manifests, 'pending'],
    [ports.chunks, 'write'],
    [ports.directory, 'provide'],
  ] as const) {
    plant(port, method as never)
    t.like(pull(), { state: 'failed', code: 'INTERNAL' }, method)
  }
  t.like(pull(), { state: 'done' })
})

test('a bug in the search for sources ends only its download', (t) => {
  const { cluster, pass, wait } = formed()
  const kiosk = cluster.host('kiosk-1')
  const { download, ports } = (kiosk.node as Node).context
  kiosk.failsOnBug = false
  plant(ports.directory, 'find')
  // A download searches only for what the peers that it knows do not have.
  const unknown = 'f'.repeat(64) as never
  const outcome = wait((done) => download(unknown, { sources: [] }, { onProgress: () => {}, done }))
  t.like(outcome, { failure: { code: 'INTERNAL', why: 'planted' } })
  pass(10_000)
  t.is(kiosk.bugs.length, 1)
})

test('a bug in serving a channel closes it', (t) => {
  const world = new World(1)
  const [near, far] = localChannels('peer', world.clock(0))
  const seen: string[] = []
  guardChannel(far, (error) => seen.push(String(error))).onFrame(() => {
    throw new TypeError('planted')
  })
  near.onClose(() => seen.push('closed'))
  near.send(Uint8Array.of(1))
  world.run(1_000)
  t.deepEqual(seen, ['TypeError: planted', 'closed'])
})
