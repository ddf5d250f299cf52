/** Scheduled points with deltas in a simulated mesh. Real disks: test/node/drivers/qemu/merges/deltas.test.ts. */
import test from 'ava'
import { deltasOf } from '../../../../node/drivers/disks.ts'
import { dueToResolve, mayResolveSlowly } from '../../../../node/features/points/host/delta-chains.ts'
import { type Holding, imagesIn } from '../../../../node/features/points/host/holdings.ts'
import { DELTAS_MAX } from '../../../../protocols/limits.ts'
import { failed, must, ok, type Outcome } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import { Runner } from '../../../../node/base/routine.ts'
import { COUNTER_CHUNK } from '../../../../simulator/guest.ts'
import { chunkAt, type Manifest, nextContent } from '../../../../storage/images/manifest.ts'
import { noise } from '../../../noise.ts'
import { PointMesh } from './support.ts'

const GIB = 1024 ** 3

class DeltaMesh extends PointMesh {
  readonly id: string

  /** `web` runs at aa-1, and bb-1 gets a replica every 5 s. Each of them after the first is a delta. */
  constructor(keep = '1h', hosts = 1) {
    super([hosts, 1])
    this.host('aa-1').disks.shelf.imageEvery = Infinity
    this.id = this.running('web', 'aa-1')
    must(
      this.typed('aa-1', 'vm.set', {
        name: 'web',
        changes: { protect: { replicas: ['bb'], rpo: '15s', keep } },
      }),
    )
    this.until('a replica has deltas', () => this.newest('bb-1')?.chains !== undefined)
  }

  newest(at: string): Point | undefined {
    return this.context(at).points.holdings.of(this.id).at(-1)?.point
  }

  write(index: number, seed: number): void {
    const { disks } = this.host('aa-1')
    disks.writeChunk(this.id, index, noise(disks.chunkLength(this.id, index), seed))
  }

  untilReplicated(): Point {
    const { id } = this.newest('aa-1') as Point
    this.until('a later replica', () => (this.newest('bb-1')?.id ?? '') > id)
    return this.newest('bb-1') as Point
  }

  askPeer<T>(at: string, method: 'point.read' | 'replica.offer', params: object): Outcome<T> {
    let answer: Outcome<unknown> | undefined
    const to = this.context(at).config.identity.peer
    this.context('aa-1').rpc.call(to, method, params as never, (each) => (answer = each))
    this.until('the answer', () => answer !== undefined)
    return answer as Outcome<T>
  }

  /** The images that both peers resolve a point to. */
  resolved({ id }: Point): [Point, Point] {
    return ['aa-1', 'bb-1'].map((at) =>
      must(this.askPeer<Point>(at, 'point.read', { name: this.id, id })),
    ) as [Point, Point]
  }
}

test('a replica of deltas resolves to the images of its point, and later points begin there', (t) => {
  const mesh = new DeltaMesh()
  for (const index of [3, 4, 3]) {
    mesh.write(index, index + mesh.world.nowMs)
    mesh.untilReplicated()
  }
  const point = mesh.untilReplicated()
  t.true((point.chains?.[0]?.length ?? 0) > 4)
  mesh.reboot('bb-1')
  const [own, replica] = mesh.resolved(point)
  t.deepEqual(replica, own)
  t.false('chains' in own || 'step' in own)
  t.is(mesh.untilReplicated().chains?.[0]?.[0]?.image, own.disks[0]?.image)
})

test('after a cut the holder gets one delta, with each block once', (t) => {
  const mesh = new DeltaMesh()
  const before = mesh.untilReplicated()
  mesh.run(1_000)
  mesh.cluster.network.cutSite('bb')
  for (let round = 0; round < 8; round++) {
    mesh.write(3, round)
    mesh.run(5_000)
  }
  mesh.cluster.network.heal()
  mesh.until('a later replica', () => mesh.newest('bb-1')?.id !== before.id)
  const point = mesh.newest('bb-1') as Point
  t.true(point.number > before.number + 7)
  t.deepEqual(point.chains?.[0]?.slice(0, -1), before.chains?.[0])
  // Its table, the block of the guest's count, and the one that was written.
  t.is(point.chains?.[0]?.at(-1)?.bytes, 3 * 4_096)
  t.deepEqual(...mesh.resolved(point))
  mesh.run(70_000)
  t.false(mesh.host('aa-1').manifests.has(point.disks[0]?.image ?? ''))
})

test('a holder that has lost its replicas gets the images', (t) => {
  const mesh = new DeltaMesh()
  must(mesh.typed('bb-1', 'replica.delete', { name: 'aa/web' }))
  mesh.until('a replica', () => mesh.newest('bb-1') !== undefined)
  t.is(mesh.newest('bb-1')?.chains, undefined)
  t.not(mesh.untilReplicated().chains, undefined)
})

test('a point that cannot be delivered gives way to newer points', (t) => {
  const mesh = new DeltaMesh()
  const { rpc } = mesh.context('aa-1')
  const call = rpc.call.bind(rpc)
  let stuck: string | undefined
  rpc.call = (to, method, params, done, ...rest) => {
    const { point, step } = params as { point: Point; step?: object }
    if (method !== 'replica.offer' || (stuck ??= point.id) !== point.id)
      return call(to, method, params, done, ...rest)
    const refusal = ok({ isStored: false, refusesStep: {} } as never)
    done(step ? refusal : failed({ code: 'CHUNK_MISSING', image: '', chunks: 1 }))
  }
  mesh.run(7 * 60_000)
  t.true((mesh.newest('bb-1')?.id ?? '') > (stuck ?? 'Z'))
})

test('chains stay short, and the images of expired points are deleted', (t) => {
  const mesh = new DeltaMesh('30s')
  for (let round = 0; round < 12; round++) {
    mesh.run(30_000)
    for (const at of ['aa-1', 'bb-1'])
      t.true((mesh.newest(at)?.chains?.[0]?.length ?? 0) < DELTAS_MAX / 2 + 4)
  }
  const { holdings } = mesh.context('bb-1').points
  const needed = new Set(holdings.of(mesh.id).flatMap(({ point }) => imagesIn(point)))
  t.true(mesh.host('bb-1').manifests.list().length <= needed.size + 1)
})

test('a fork starts from a replica of deltas while the host is lost', (t) => {
  const mesh = new DeltaMesh()
  const count = mesh.count(mesh.id)
  const point = mesh.untilReplicated()
  t.true(mesh.points('bb-1', mesh.id).at(-1)?.hasDeltas)
  mesh.host('aa-1').cutPower()
  mesh.run(40_000)
  const { id } = mesh.done('bb-1', 'vm.failover', { name: mesh.id, point: point.id, as: 'copy' })
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  t.true(mesh.count(id) >= count)
})

function refuseResolves(mesh: DeltaMesh, at: string): void {
  deltasOf(mesh.context(at).ports.drivers.disks).resolve = (_vm, _chain, _bytes, _isUrgent, done) =>
    done(failed({ code: 'DISK_FULL', path: 'chunks' }))
}

test('a drill of the site boots the disks that a replica of deltas stands for', (t) => {
  const mesh = new DeltaMesh()
  mesh.write(3, 1)
  mesh.untilReplicated()
  must(mesh.typed('bb-1', 'site.recover', { name: 'aa', to: 'bb', drill: true }))
  const clone = () => Object.values(mesh.context('bb-1').agreement.site.state.vms)[0]
  mesh.until('the drill has a clone', () => clone() !== undefined)
  const disks = clone()?.disks
  const point = mesh
    .context('bb-1')
    .points.holdings.of(mesh.id)
    .find((each) => each.point.disks[0]?.image === disks?.[0]?.image)?.point
  t.deepEqual(disks, mesh.resolved(point as Point)[0].disks)
})

test('the new host of a VM resolves a replica whose holder has no room for that', (t) => {
  const mesh = new DeltaMesh('1h', 3)
  const count = mesh.count(mesh.id)
  const delta = mesh.untilReplicated().disks[0]?.image ?? ''
  refuseResolves(mesh, 'bb-1')
  mesh.host('aa-1').cutPower()
  mesh.run(40_000)
  mesh.done('aa-2', 'vm.failover', { name: mesh.id, force: true })
  mesh.until('it runs', () => mesh.whereRuns(mesh.id).length > 0)
  t.true(mesh.count(mesh.id) >= count)
  mesh.run(70_000)
  t.false(['aa-2', 'aa-3'].some((at) => mesh.host(at).manifests.has(delta)))
})

test('a host without the room to resolve a point does not blame the holder', (t) => {
  const mesh = new DeltaMesh()
  refuseResolves(mesh, 'aa-1')
  must(mesh.typed('bb-1', 'replica.delete', { name: 'aa/web' }))
  mesh.run(30_000)
  t.like(mesh.context('aa-1').points.marksOf(mesh.id), {
    unprotected: { kind: 'late', why: 'aa-1 has no room: its disk is full' },
  })
})

test('a restore passes over a holder that has lost a block, and only an export takes its damaged images', (t) => {
  const mesh = new DeltaMesh()
  const { chunks, manifests } = mesh.host('aa-1')
  const point = mesh.untilReplicated()
  const base = manifests.peek(point.chains?.[0]?.[0]?.image ?? '') as Manifest
  chunks.damage(chunkAt(base, nextContent(base, COUNTER_CHUNK + 1)) ?? '')
  // The twin of a resolve reads no chunk of the base, so this read finds the damage.
  chunks.read(chunkAt(base, nextContent(base, COUNTER_CHUNK + 1)) ?? '', () => {})
  const named = { name: mesh.id, id: point.id }
  t.like(mesh.askPeer('aa-1', 'point.read', named), { failure: { code: 'DISK_DAMAGED' } })
  t.true(mesh.askPeer('aa-1', 'point.read', { ...named, evenDamaged: true }).ok)
  t.not(mesh.context('aa-1').points.holdings.find(point)?.point.chains, undefined)
  t.like(mesh.ended('aa-1', 'vm.restore', { name: 'web', point: point.id }), { state: 'done' })
})

test('two points that are resolved at once are both recorded', (t) => {
  const mesh = new DeltaMesh()
  const points = [mesh.untilReplicated(), mesh.untilReplicated()]
  const { holdings, resolver } = mesh.context('bb-1').points
  const runner = new Runner(mesh.world.clock())
  runner.run(resolver.resolve(points[0] as Point), () => {})
  mesh.run(2)
  runner.run(resolver.resolve(points[1] as Point), () => {})
  mesh.run(1_000)
  t.deepEqual(
    points.map((point) => holdings.find(point)?.point.chains),
    [undefined, undefined],
  )
})

/** Lets no resolve of this host end. @returns For each resolve that begins, whether it is urgent now. */
function stallResolves(mesh: DeltaMesh, at: string): () => boolean[] {
  const asks: (() => boolean)[] = []
  deltasOf(mesh.context(at).ports.drivers.disks).resolve = (_vm, _chain, _bytes, isUrgent) =>
    void asks.push(isUrgent)
  return () => asks.map((isUrgent) => isUrgent())
}

test('resolving gives way to guests at the host until its chain is nearly full, and never at a holder', (t) => {
  const mesh = new DeltaMesh()
  const atHost = stallResolves(mesh, 'aa-1')
  const atHolder = stallResolves(mesh, 'bb-1')
  mesh.until('both resolve', () => atHost().length + atHolder().length === 2, 600_000)
  t.deepEqual([atHost(), atHolder()], [[false], [true]])
  mesh.until('the host hurries', () => atHost()[0] === true, 600_000)
  t.is(mesh.newest('aa-1')?.chains?.[0]?.length, 1 + 0.75 * DELTAS_MAX)
})

test('resolving in the background hurries when somebody asks for a point', (t) => {
  const mesh = new DeltaMesh()
  const atHost = stallResolves(mesh, 'aa-1')
  mesh.until('it resolves', () => atHost().length > 0, 600_000)
  const { resolver } = mesh.context('aa-1').points
  new Runner(mesh.world.clock()).run(resolver.resolveNewest(mesh.id, 'background'), () => {})
  mesh.run(1)
  t.deepEqual(atHost(), [true])
})

test('a takeover need not wait for the points of moves', (t) => {
  const mesh = new DeltaMesh()
  const begun = stallResolves(mesh, 'bb-1')
  const { resolver } = mesh.context('bb-1').points
  const runner = new Runner(mesh.world.clock())
  for (let move = 0; move < 3; move++) {
    mesh.untilReplicated()
    runner.run(resolver.resolveNewest(mesh.id), () => {})
  }
  mesh.run(1_000)
  t.is(begun().length, 2)
  runner.run(resolver.resolve(mesh.untilReplicated()), () => {})
  mesh.run(1)
  t.is(begun().length, 3)
})

test('a move to the holder does not send what its deltas have', (t) => {
  const mesh = new DeltaMesh()
  for (let index = 3; index < 15; index++) mesh.write(index, index)
  mesh.untilReplicated()
  mesh.untilReplicated()
  const job = mesh.ended('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'cold' })
  t.like(job, { state: 'done' })
  t.true(job.dedupBytes <= 4 * 4_096, `${job.dedupBytes} bytes`)
})

test('a holder takes no delta for a disk, and no chains from another peer', (t) => {
  const mesh = new DeltaMesh()
  const last = mesh.untilReplicated()
  must(mesh.typed('aa-1', 'vm.set', { name: 'web', changes: { protect: { keep: '1h' } } }))
  const { chains, ...plain } = { ...last, id: '7'.repeat(26), number: last.number + 9 }
  const offer = (point: Point, step?: object): Outcome<unknown> =>
    mesh.askPeer('bb-1', 'replica.offer', {
      vm: mesh.id,
      host: mesh.context('aa-1').config.identity.peer,
      point,
      keep: '1h',
      ...(step && { step }),
    })
  t.like(offer({ ...plain, chains: chains ?? [] }), { failure: { code: 'FRAME_INVALID' } })
  const deltas = [{ slot: 0, ...chains?.[0]?.at(-1) }]
  t.like(offer(plain, { after: '6'.repeat(26), deltas }), {
    value: { isStored: false, refusesStep: { from: last.id } },
  })
  t.like(offer(plain, { after: last.id, deltas: [{ ...deltas[0], slot: 1 }] }), {
    failure: { code: 'FRAME_INVALID' },
  })
  t.is(mesh.newest('bb-1')?.id, last.id)
})

test('a point is resolved if its chain is long, if it outlasts the others, if it is the last, or for a quick takeover', (t) => {
  const holding = (
    storedMs: number,
    deltas: number[],
    terms: Partial<Holding> = {},
    bytes = GIB,
  ): Holding => {
    const chains = [[bytes, ...deltas].map((each) => ({ image: '', bytes: each }))]
    return {
      role: 'own',
      storedMs,
      keepMs: 1,
      point: { id: String(storedMs), cause: 'schedule', disks: [{ bytes }], chains },
      ...terms,
    } as Holding
  }
  const isDue = (second: Holding, nowMs = 2_000): boolean =>
    dueToResolve([holding(0, [1]), second], nowMs).includes(second.point)
  t.false(isDue(holding(1_000, [GIB / 2])))
  t.true(isDue(holding(1_000, [GIB / 2, GIB / 2])))
  t.true(
    isDue(
      holding(
        1_000,
        Array.from({ length: DELTAS_MAX / 2 }, () => 1),
      ),
    ),
  )
  t.true(isDue(holding(1_000, [1], { keepMs: 2 })))
  t.true(isDue(holding(1_000, [1]), 62_000))
  t.false(isDue(holding(3_600_000, [1]), 7_300_000))
  t.false(isDue(holding(1_000, [GIB / 16], { role: 'replica' }, 2 * GIB)))
  t.false(isDue(holding(1_000, [GIB / 16], {}, 20 * GIB)))
  t.true(isDue(holding(1_000, [GIB / 16], { role: 'replica' }, 20 * GIB)))

  const hourly = holding(1_000, [1], { keepMs: 2 })
  const daily = holding(900_000, [1], { keepMs: 3 })
  const held = [holding(0, [1]), hourly, daily]
  t.true(mayResolveSlowly(hourly.point, held, 900_000))
  t.false(mayResolveSlowly(hourly.point, held, 902_000), 'the work has fallen behind')
  t.true(mayResolveSlowly(daily.point, held, 902_000), 'an older point that is passed over does not hurry it')
})
