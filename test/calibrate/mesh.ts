/**
 * Sixteen peers in four sites, asked the same by the same client: once as real processes over the lab's links, once simulated.
 * How long writes to the mesh's log take from each peer, how long none succeeds after its leader was killed, and what an idle
 * mesh sends over the links.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { StatusView } from '../../node/rpc/views.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { LINKS } from '../../simulator/network/links.ts'
import { World } from '../../simulator/world.ts'
import { Mesh, until } from '../e2e/support.ts'
import { openLab } from '../lab/lab.ts'

export type Sizes = {
  readonly writes: number
  readonly kills: number
  readonly idleMs: number
  readonly rttMs: number
}

export type Figures = {
  readonly writeMs: readonly number[]
  readonly failoverMs: readonly number[]
  /** Through the uplinks of all sites, both ways. */
  readonly idleBytesPerSecond: number
}

const SITES = ['north', 'east', 'south', 'west']
const HOSTS = ['one', 'two', 'three', 'four']
const RATE_MBIT = 20
const WARM_UP_MS = 1_000
/** Votes are spread, and the group has shortened its heartbeats to what the links allow. */
const SETTLE_MS = 180_000
/**
 * Between two kills, so that a spare can take over the vote. The killed peer stays off: its start would take the CPU from all others here, and the
 * leader would lengthen its election timeout.
 */
const REPLACED_MS = 50_000
/** How often a client that waits for a new leader tries again. */
const AGAIN_MS = 20
const ORDER = { site: '', expiryMs: 3_600_000 }

/** What both meshes can be asked. Times are those of their own clock. */
type Subject = {
  nowMs(): number
  pause(ms: number): Promise<void>
  write(peer: number): Promise<boolean>
  /** The peer that leads the mesh's group, as another one knows. */
  leader(asked: number): Promise<number>
  kill(peer: number): Promise<void>
  bytes(): Promise<number>
}

async function measure(subject: Subject, { writes, kills, idleMs }: Sizes): Promise<Figures> {
  const peers = SITES.length * HOSTS.length
  // A peer loads the code of its join listener with its first token. Sixteen that do so at once stall each other on a small machine.
  for (let peer = 0; peer < peers; peer++) {
    await subject.write(peer)
    await subject.pause(WARM_UP_MS)
  }
  await subject.pause(SETTLE_MS)
  const before = await subject.bytes()
  const startedMs = subject.nowMs()
  await subject.pause(idleMs)
  const idleBytesPerSecond = (1_000 * ((await subject.bytes()) - before)) / (subject.nowMs() - startedMs)

  const writeMs: number[] = []
  for (let n = 0; n < writes; n++) {
    const fromMs = subject.nowMs()
    if (await subject.write(n % peers)) writeMs.push(subject.nowMs() - fromMs)
    await subject.pause(37)
  }
  const failoverMs: number[] = []
  let living = Array.from({ length: peers }, (_, peer) => peer)
  for (let n = 0; n < kills; n++) {
    if (n > 0) await subject.pause(REPLACED_MS)
    const leader = await subject.leader(living[0] ?? 0)
    living = living.filter((peer) => peer !== leader)
    // A peer of a later site than the leader's, or else the first that lives.
    const client = living.find((peer) => peer > leader + HOSTS.length) ?? living[0] ?? 0
    const fromMs = subject.nowMs()
    await subject.kill(leader)
    while (!(await subject.write(client))) await subject.pause(AGAIN_MS)
    failoverMs.push(subject.nowMs() - fromMs)
  }
  return { writeMs, failoverMs, idleBytesPerSecond }
}

export async function real(sizes: Sizes): Promise<Figures> {
  const lab = await openLab({
    sites: SITES.map((name) => ({ name, peers: HOSTS })),
    rateMbit: RATE_MBIT,
    rttMs: sizes.rttMs,
  })
  const mesh = new Mesh()
  try {
    const peers = await Promise.all(
      SITES.flatMap((site) =>
        HOSTS.map((host) =>
          mesh.peer(`${site}-${host}`, site, {
            address: lab.address(site, host),
            prefix: lab.exec(site, host),
          }),
        ),
      ),
    )
    await mesh.form(...peers)
    const at = (index: number) => peers[index % peers.length] as (typeof peers)[number]
    return await measure(
      {
        nowMs: () => performance.now(),
        pause: (ms) => sleep(ms),
        write: async (peer) => (await mesh.try(at(peer), 'token.create', ORDER, 5_000)).ok,
        async leader(asked) {
          let found = -1
          await until('a leader of the mesh', async () => {
            const { groups } = await mesh.ask<StatusView>(at(asked), 'status')
            const leader = groups.find(({ group }) => group === 'mesh')?.leader
            found = peers.findIndex(({ name }) => name === leader)
            return found !== -1
          })
          return found
        },
        kill: (peer) => mesh.kill(at(peer)),
        async bytes() {
          const flows = Object.values(await lab.stats())
          return flows.reduce((sum, flow) => sum + flow.out.bytes + flow.in.bytes, 0)
        },
      },
      sizes,
    )
  } finally {
    await mesh.close()
    await lab.close()
  }
}

export async function simulated(sizes: Sizes, seed: number): Promise<Figures> {
  const world = new World(seed)
  const cluster = new Cluster(world, {
    sites: SITES.map((name) => ({ name, peers: HOSTS.length })),
    memoryMiB: 512,
    images: new Map(),
    network: {
      ...LINKS,
      loss: 0,
      jitter: 0,
      wanMs: { min: sizes.rttMs / 2, max: sizes.rttMs / 2 },
      uplinkMbit: RATE_MBIT,
    },
  })
  const at = (index: number) => cluster.hosts[index % cluster.hosts.length] as (typeof cluster.hosts)[number]
  /** Runs the world until `begin` has called back. */
  const done = async <T>(begin: (call: (value: T) => void) => void): Promise<T> => {
    const found: T[] = []
    begin((value) => void found.push(value))
    while (found.length === 0) world.run(world.nowMs + 1)
    return found[0] as T
  }
  await done<void>((call) => cluster.form(() => call()))
  return measure(
    {
      nowMs: () => world.nowMs,
      pause: async (ms) => world.run(world.nowMs + ms),
      write: (peer) => done((call) => cluster.ask(at(peer), 'token.create', ORDER, ({ ok }) => call(ok))),
      async leader() {
        let leader = cluster.leader('mesh')
        for (; leader === undefined; leader = cluster.leader('mesh')) world.run(world.nowMs + 100)
        return cluster.hosts.indexOf(leader)
      },
      kill: async (peer) => at(peer).kill(),
      bytes: async () =>
        SITES.reduce((sum, site) => {
          const { upBytes, downBytes } = cluster.network.links.carried(site)
          return sum + upBytes + downBytes
        }, 0),
    },
    sizes,
  )
}
