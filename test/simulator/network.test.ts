import test from 'ava'
import type { PeerId } from '../../protocols/ids.ts'
import type { JoinWelcome } from '../../protocols/join/messages.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Channel } from '../../protocols/transport.ts'
import { PING_BYTES } from '../../simulator/network/keep-alive.ts'
import { Life } from '../../simulator/peer-process.ts'
import { type NetworkOptions, SimNetwork, type SimPeer } from '../../simulator/network/network.ts'
import { World } from '../../simulator/world.ts'
import { contract as broadcastContract } from '../contracts/broadcast.ts'
import { contract as directoryContract } from '../contracts/directory.ts'
import { contract as transportContract } from '../contracts/transport.ts'
import { outcomeOf, worldUntil } from '../contracts/until.ts'

type Net = { world: World; network: SimNetwork; peers: SimPeer[] }

/** Sites with these numbers of peers, which all may connect to each other, after two virtual seconds. */
function net(sites: readonly number[], options: Partial<NetworkOptions> = {}, seed = 1): Net {
  const world = new World(seed)
  const network = new SimNetwork(world, options)
  const peers = sites.flatMap((count, site) =>
    Array.from({ length: count }, (_, n) =>
      network.join(`s${site}p${String(n).padStart(2, '0')}`, `s${site}`),
    ),
  )
  for (const { transport } of peers) transport.allow(everyone(peers))
  world.run(2_000)
  return { world, network, peers }
}

const everyone = (peers: readonly SimPeer[]): Map<PeerId, string[]> =>
  new Map(peers.map(({ id, transport }) => [id, transport.addresses()]))
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

const opened = ({ world, peers }: Net) => ({ until: worldUntil(world), close: async () => {}, peers })
const LOSSLESS = { loss: 0 }

transportContract('the transport in the simulator', async (_t, count) => {
  const made = net(
    Array.from({ length: count }, () => 1),
    { ...LOSSLESS },
  )
  return { ...opened(made), peers: made.peers.map(({ transport }) => transport) }
})
broadcastContract('the broadcast in the simulator', async (_t, count) => {
  const made = net([count], LOSSLESS)
  return { ...opened(made), peers: made.peers.map(({ id, broadcast }) => ({ self: id, broadcast })) }
})
directoryContract('the directory in the simulator', async (_t, count) => {
  const made = net([count], LOSSLESS)
  return { ...opened(made), peers: made.peers.map(({ id, directory }) => ({ self: id, directory })) }
})

/** The frames that `b` receives when `a` sends one every 100 ms, as [sent at, received at]. */
function stream({ world, peers }: Net, ms: number): [sentMs: number, heardMs: number][] {
  const a = peers[0] as SimPeer
  const b = peers.at(-1) as SimPeer
  const heard: [number, number][] = []
  b.transport.serve('x', { frame: (_, frame) => heard.push([Number(text(frame)), world.nowMs]) })
  const end = world.nowMs + ms
  const say = (): void => {
    if (world.nowMs >= end) return
    a.transport.send(b.id, 'x', Buffer.from(String(world.nowMs)))
    world.after(100, say)
  }
  say()
  return heard
}

test('loss delays frames and keeps their order; with `drops` frames are missing', (t) => {
  for (const drops of [false, true]) {
    const made = net([1, 1], { loss: 0.2, drops, wanMs: { min: 20, max: 20 }, jitter: 0 })
    const heard = stream(made, 20_000)
    made.world.run(30_000)
    const late = heard.filter(([sent, at]) => at - sent > 100).length
    if (drops) t.true(heard.length < 180 && late === 0, `${heard.length} heard, ${late} late`)
    else t.true(heard.length === 200 && late > 20, `${heard.length} heard, ${late} late`)
    t.deepEqual(
      heard.map(([sent]) => sent),
      heard.map(([sent]) => sent).sort((x, y) => x - y),
    )
  }
})

test('a short cut delays frames, a long one ends the connection, and healing restores it', (t) => {
  const made = net([1, 1], LOSSLESS)
  const { world, network, peers } = made
  const seen: string[] = []
  peers[1]?.transport.watch((peer, up) => seen.push(`${peer} ${up ? 'up' : 'down'}`))
  const heard = stream(made, 60_000)
  world.run(5_000)
  network.cutSite('s1')
  world.run(6_000)
  t.true(
    heard.every(([, at]) => at < 5_200),
    'nothing crosses',
  )
  network.heal()
  world.run(10_000)
  t.deepEqual(seen, [])
  t.is(heard.length, Math.ceil((10_000 - 2_000) / 100), 'what was sent meanwhile arrived')

  network.cutSite('s1')
  world.run(30_000)
  t.deepEqual(seen, ['s0p00 down'])
  t.deepEqual(peers[0]?.transport.connected(), [])
  network.heal('s1')
  world.run(62_000)
  t.deepEqual(seen, ['s0p00 down', 's0p00 up'])
  t.true((heard.at(-1)?.[1] ?? 0) > 61_000)
})

test('a cut between two peers leaves the others connected, and a cut of one direction ends a connection', (t) => {
  for (const cut of ['both', 'one way'] as const) {
    const { world, network, peers } = net([3], LOSSLESS)
    const [a, b, c] = peers as [SimPeer, SimPeer, SimPeer]
    if (cut === 'both') network.cut(a.id, b.id)
    else network.cutOneWay(a.id, b.id)
    world.run(20_000)
    t.deepEqual(a.transport.connected(), [c.id])
    t.deepEqual(b.transport.connected(), [c.id])
    t.deepEqual(c.transport.connected(), [a.id, b.id])
  }
})

test('a line that fails cuts its sites off, and with `alone` also from each other', (t) => {
  const { world, network, peers } = net([1, 1, 1, 1])
  const [a, b, c] = peers as [SimPeer, SimPeer, SimPeer]
  const reached = (): boolean[] => [network.reaches(a.port, b.port), network.reaches(a.port, c.port)]
  network.cutLine('dsl', ['s0', 's1'], false)
  t.deepEqual(reached(), [true, false])
  network.cutLine('dsl', ['s0', 's1'], true)
  t.deepEqual(reached(), [false, false])
  world.run(world.nowMs + 15_000)
  t.deepEqual(a.transport.connected(), [])
  t.deepEqual(c.transport.connected(), ['s3p00'])
  network.healLine('dsl')
  t.deepEqual(reached(), [true, true])
})

test('a site has rates of its own up and down, and counts what passes', (t) => {
  const { world, network, peers } = net([1, 1], LOSSLESS)
  const [a, b] = peers as [SimPeer, SimPeer]
  network.links.setUplink('s0', 0.8, 80)
  b.transport.serve('bulk', { frame: () => {} })
  const sent = network.links.carried('s0').upBytes
  const received = network.links.carried('s1').downBytes
  for (let n = 0; n < 10; n++) a.transport.send(b.id, 'bulk', new Uint8Array(50_000))
  world.run(world.nowMs + 2_000)
  // The headers of all packets count at once.
  t.is(Math.round((network.links.carried('s0').upBytes - sent) / 1e4), 22)
  world.run(world.nowMs + 5_000)
  t.is(Math.round((network.links.carried('s1').downBytes - received) / 1e4), 52)
})

test('a frame from nearby does not wait for an earlier one from afar, and the first of a protocol opens its stream', (t) => {
  const { world, network, peers } = net([1, 1, 1], { ...LOSSLESS, jitter: 0 })
  const [far, near, to] = peers as [SimPeer, SimPeer, SimPeer]
  network.links.setLatency('s0', 's2', 100)
  network.links.setLatency('s1', 's2', 5)
  let sentMs = 0
  let heard = [] as string[]
  to.transport.serve('news', { frame: (from) => heard.push(`${from} ${Math.floor(world.nowMs - sentMs)}`) })
  for (const expected of [
    ['s1p00 15', 's0p00 300'],
    ['s1p00 5', 's0p00 100'],
  ]) {
    ;[sentMs, heard] = [world.nowMs, []]
    for (const { transport } of [far, near]) transport.send(to.id, 'news', new Uint8Array(10))
    world.run(world.nowMs + 1_000)
    t.deepEqual(heard, expected)
  }
})

test('pings count as traffic of both sites while a connection is open', (t) => {
  const { world, network } = net([2, 1], LOSSLESS)
  const sentIn = (ms: number): number => {
    const { upBytes } = network.links.carried('s0')
    world.run(world.nowMs + ms)
    return Math.round(network.links.carried('s0').upBytes - upBytes)
  }
  t.is(sentIn(10_000), 2 * 2 * PING_BYTES)
  network.cutSite('s1')
  sentIn(15_000)
  t.is(sentIn(10_000), 0)
})

test('after a cut of one direction the other still delivers, until the connection is given up', (t) => {
  const made = net([1, 1], LOSSLESS)
  const heard = stream(made, 60_000)
  made.network.cutOneWay('s1p00', 's0p00')
  made.world.run(5_000)
  t.true(heard.length > 25)
  made.world.run(40_000)
  t.true((heard.at(-1)?.[1] ?? 0) < 15_000)
})

test('a killed process is noticed at once, a host without power after a while; both are dialled again when they return', (t) => {
  for (const how of ['killed', 'power'] as const) {
    const { world, network, peers } = net([2], LOSSLESS)
    const [a, b] = peers as [SimPeer, SimPeer]
    let downMs = 0
    a.transport.watch((_, up) => (downMs = up ? downMs : world.nowMs))
    b.life.clock.after(1, () => t.fail('a timer of the dead'))
    network.crash(b.id, how)
    world.run(15_000)
    if (how === 'killed') t.true(downMs > 0 && downMs < 2_010, `noticed at ${downMs}`)
    else t.true(downMs > 5_000, `noticed at ${downMs}`)
    const next = network.join(b.id, b.site)
    next.transport.serve('x', { request: (_, frame, reply) => reply(ok(frame)) })
    next.transport.allow(everyone(peers))
    world.run(40_000)
    t.deepEqual(a.transport.connected(), [b.id])
  }
})

test('the request of a paused process fails if the other peer has restarted meanwhile', (t) => {
  const { world, network, peers } = net([2], LOSSLESS)
  const [a, b] = peers as [SimPeer, SimPeer]
  const outcomes: Outcome<Uint8Array>[] = []
  b.transport.serve('x', { request: () => {} })
  a.transport.request(b.id, 'x', Buffer.of(1), 1_800_000, (outcome) => outcomes.push(outcome))
  world.run(3_000)
  a.life.pause()
  network.crash(b.id, 'power')
  network.join(b.id, b.site).transport.allow(everyone(peers))
  world.run(20_000)
  a.life.resume()
  world.run(21_000)
  t.like(outcomes[0], { failure: { code: 'PEER_UNREACHABLE' } })
})

test('a paused process handles later, in order, what arrived meanwhile', (t) => {
  const made = net([1, 1], LOSSLESS)
  const [, b] = made.peers as [SimPeer, SimPeer]
  const heard = stream(made, 10_000)
  let ticks = 0
  b.life.clock.after(1_000, () => ticks++)
  const cancelled = b.life.clock.after(1_500, () => t.fail('cancelled'))
  b.life.pause()
  made.world.run(6_000)
  t.is(heard.length + ticks, 0)
  cancelled.cancel()
  b.life.resume()
  made.world.run(6_001)
  t.is(ticks, 1)
  t.true(heard.length > 35)
  t.deepEqual(
    heard.map(([sent]) => sent),
    heard.map(([sent]) => sent).sort((x, y) => x - y),
  )
})

test('requests fail when the connection ends, and when a dial gets no answer', async (t) => {
  const { world, network, peers } = net([1, 1], { ...LOSSLESS, keep: false })
  const [a, b] = peers as [SimPeer, SimPeer]
  b.transport.serve('x', { request: () => {} })
  const ask = (): Promise<Outcome<Uint8Array>> =>
    outcomeOf<Uint8Array>(worldUntil(world), (done) =>
      a.transport.request(b.id, 'x', Buffer.from('?'), 60_000, done),
    )
  world.after(1_000, () => network.crash(b.id, 'killed'))
  t.like(await ask(), { failure: { code: 'PEER_UNREACHABLE' } })
  t.true(world.nowMs > 3_000 && world.nowMs < 3_100, 'the host of a killed process says so')
  t.like(await ask(), { failure: { code: 'PEER_UNREACHABLE' } })
  t.true(world.nowMs < 3_300, 'and refuses a dial')
  network.cutSite('s1')
  world.run(world.nowMs + 1_500)
  const sinceMs = world.nowMs
  t.like(await ask(), { failure: { code: 'PEER_UNREACHABLE' } })
  t.true(world.nowMs - sinceMs >= 4_900, 'nobody answers from behind a cut')
  const againMs = world.nowMs
  t.like(await ask(), { failure: { code: 'PEER_UNREACHABLE' } })
  t.true(world.nowMs - againMs < 10, 'and whom nobody could reach just now is not dialled at once')
})

test('a channel fills the uplink, and Raft messages pass beside it', async (t) => {
  const made = net([1, 1], { ...LOSSLESS, uplinkMbit: 40, wanMs: { min: 20, max: 20 } })
  const { world, peers } = made
  const [a, b] = peers as [SimPeer, SimPeer]
  let received = 0
  b.transport.serve('bulk', {
    channel: (_, channel) => channel.onFrame((frame) => (received += frame.length)),
  })
  const outcome = await outcomeOf<Channel>(worldUntil(world), (done) => a.transport.open(b.id, 'bulk', done))
  if (!outcome.ok) return t.fail()
  const channel = outcome.value
  const fill = (): void => {
    while (channel.send(Buffer.alloc(64 * 1024)));
  }
  channel.onDrain(fill)
  fill()
  const heard = stream(made, 10_000)
  const since = world.nowMs
  world.run(since + 10_000)
  const mbit = (received * 8) / 10_000 / 1_000
  t.true(mbit > 36 && mbit <= 41, `${mbit.toFixed(1)} Mbit/s`)
  const slowest = Math.max(...heard.map(([sent, at]) => at - sent))
  return t.true(heard.length > 90 && slowest < 20 * 1.1 + 2 * 100 + 30, `slowest frame ${slowest} ms`)
})

test('gossip reaches every peer of a large mesh once, and only one side of a cut', (t) => {
  const { world, network, peers } = net([10, 10, 10])
  let heard = 0
  for (const { broadcast } of peers) broadcast.subscribe('t', () => (heard++, 'accept'))
  peers[3]?.broadcast.publish('t', Buffer.from('x'))
  world.run(4_000)
  t.is(heard, 29)
  network.cutSite('s0')
  world.run(20_000)
  peers[3]?.broadcast.publish('t', Buffer.from('x'))
  world.run(22_000)
  t.is(heard, 29 + 9)
})

test('the directory finds no provider behind a cut', async (t) => {
  const { world, network, peers } = net([2, 1])
  const [a, b, c] = peers as [SimPeer, SimPeer, SimPeer]
  for (const { directory } of [b, c]) directory.provide('k')
  network.cutSite('s1')
  world.run(20_000)
  const found = await outcomeOf<PeerId[]>(worldUntil(world), (done) => a.directory.find('k', 9, 5_000, done))
  t.deepEqual(found, ok([b.id]))
})

test('a new peer is heard at an open join listener, and nowhere else', async (t) => {
  const { world, network, peers } = net([1, 1], LOSSLESS)
  const [a, b] = peers as [SimPeer, SimPeer]
  const stranger = network.join('stranger', 's1')
  const hello = { tokenId: 't', secret: Buffer.from('s'), name: 'n', site: 's1', addresses: [], version: 1 }
  const knock = (to: SimPeer): Promise<Outcome<JoinWelcome>> =>
    outcomeOf<JoinWelcome>(worldUntil(world), (done) =>
      stranger.joinListener.knock(to.id, hello, 2_000, done),
    )
  a.joinListener.open(
    (from, heard, reply) => {
      t.is(from, stranger.id)
      t.deepEqual(heard, hello)
      reply(failed({ code: 'TOKEN_REFUSED', why: 'unknown' }))
    },
    () => {},
  )
  t.like(await knock(a), { failure: { code: 'TOKEN_REFUSED' } })
  t.like(await knock(b), { failure: { code: 'PEER_UNREACHABLE' } })
  a.joinListener.close()
  t.like(await knock(a), { failure: { code: 'PEER_UNREACHABLE' } })
  t.deepEqual(stranger.transport.connected(), [])
})

test('a fast clock is ahead and its timers are early; its wall clock may be wrong', (t) => {
  const world = new World(1)
  world.run(5_000)
  const { clock } = new Life(world, { drift: 0.1, wallSkewMs: -3_600_000 })
  const right = new Life(world)
  let firedMs = 0
  clock.after(1_100, () => (firedMs = world.nowMs))
  t.is(Math.round(clock.wallMs() - right.clock.wallMs()), -3_600_000 + 500)
  world.run(10_000)
  t.is(Math.round(firedMs), 6_000)
  t.is(Math.round(clock.nowMs()), 5_500)
  t.is(right.clock.nowMs(), 5_000)
})

/**
 * Heartbeats to all peers of the site ten times a second, probes of one peer of the mesh once a second, under cuts and
 * crashes.
 */
function busy(seed: number, sites: readonly number[], untilMs: number): Net {
  const made = net(sites, {}, seed)
  const { world, network, peers } = made
  for (const { id, site, life, transport } of peers) {
    const random = world.random(`busy ${id}`)
    const near = peers.filter((peer) => peer.site === site && peer.id !== id)
    transport.serve('raft', { frame: () => {} })
    transport.serve('swim', { request: (_, frame, reply) => reply(ok(frame)) })
    const beat = (): void => {
      for (const peer of near.slice(0, 4)) transport.send(peer.id, 'raft', Buffer.alloc(60))
      life.clock.after(100, beat)
    }
    const probe = (): void => {
      transport.request(random.pick(peers).id, 'swim', Buffer.alloc(40), 1_000, () => {})
      life.clock.after(1_000, probe)
    }
    life.clock.after(random.below(100), beat)
    life.clock.after(random.below(1_000), probe)
  }
  world.after(20_000, () => network.cutSite('s1'))
  world.after(25_000, () => network.crash(peers[0]?.id ?? '', 'power'))
  world.after(40_000, () => network.heal())
  world.run(untilMs)
  return made
}

test('one seed always gives the same hash, and another seed gives another', (t) => {
  const hash = (seed: number): string => busy(seed, [4, 4, 4], 50_000).world.hash()
  t.is(hash(5), hash(5))
  t.not(hash(5), hash(6))
})

test('a virtual minute of fifty peers takes little CPU', (t) => {
  const before = process.cpuUsage()
  const { network, world } = busy(1, [10, 10, 10, 10, 10], 60_000)
  const { user, system } = process.cpuUsage(before)
  t.log(`${network.counts.frames} frames, ${world.steps} events, ${((user + system) / 1e6).toFixed(2)} s CPU`)
  t.true(network.counts.frames > 100_000)
  // It takes 1.5 s on an idle machine. Ten times that is another order of magnitude, whatever else runs here.
  t.true(user + system < 15e6)
})
