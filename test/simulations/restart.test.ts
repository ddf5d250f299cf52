/** `godwit peer restart`, typed on several hosts at the same moment: whole peers on virtual time. */
import test from 'ava'
import type { End } from '../../node/cluster/peers/restart-turn.ts'
import { Restart } from '../../node/cluster/peers/restart.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { isQuorum } from '../../protocols/raft/quorum.ts'
import type { SimHost } from '../../simulator/host.ts'
import { random } from '../../simulator/random.ts'
import { Mesh } from '../node/mesh.ts'

const SEEDS = process.env['GODWIT_LONG'] === '1' ? 25 : 1

const HOUR_MS = 3_600_000
/** From the end of the old process until the new one runs. */
const DOWN_MS = 4_000
/** A simulated guest counts ten times a second. */
const COUNTS_PER_MS = 0.01

type Typed = { readonly ends: End[]; readonly said: string[] }

function restart(mesh: Mesh, host: SimHost, seed: number): Typed {
  const { name } = host.terms
  const typed: Typed = { ends: [], said: [] }
  new Restart(
    {
      clock: mesh.world.clock(),
      dice: random(seed, name),
      ask: (method, params, done) =>
        mesh.cluster.ask(host, method, { undo: false, dryRun: false, ...params }, done),
      run: (done) => host.stop(() => void mesh.world.after(DOWN_MS, () => host.start(() => done('')))),
      hold: () => {},
      say: (text) => void typed.said.push(`${(mesh.world.nowMs / 1_000).toFixed(1)} s: ${name}: ${text}`),
    },
    HOUR_MS,
    false,
    (end) => void typed.ends.push(end),
  ).start()
  return typed
}

/** @throws Error when two peers of a site are down, or a group has lost the majority of its voters. */
function check({ cluster }: Mesh): void {
  const down = cluster.hosts.filter(({ running }) => !running).map(({ terms }) => terms)
  if (new Set(down.map(({ site }) => site)).size < down.length)
    throw new Error(`${down.map(({ name }) => name).join(' and ')} are down`)
  const isUp = (member: string): boolean =>
    cluster.hosts.some(({ running, terms }) => running && terms.id === peerOf(member))
  for (const { node, terms } of cluster.hosts)
    for (const which of ['mesh', 'site'] as const) {
      const group = node?.context.agreement[which]
      if (group?.role !== 'leader' || isQuorum(group.status().configuration, isUp)) continue
      throw new Error(`${group.name}, led by ${terms.name}, has no majority`)
    }
}

for (const [title, sites] of [
  ['of a site of three', [3]],
  ['of three sites of one', [1, 1, 1]],
] as const)
  test(`all peers ${title} restart at once: no group loses its majority, and guests run on`, (t) => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      const mesh = new Mesh(sites.map((peers, n) => ({ name: ['aa', 'bb', 'cc'][n] as string, peers })))
      const { cluster, world } = mesh
      mesh.running('web', 'aa-1')
      if (sites.length === 1) mesh.running('db', 'aa-2')
      mesh.run(30_000)
      const before = mesh.guests()
      const beginMs = world.nowMs
      const typed = cluster.hosts.map((host) => restart(mesh, host, seed))
      while (typed.some(({ ends }) => ends.length === 0) && world.nowMs < beginMs + HOUR_MS)
        world.run(world.nowMs + 1_000, () => check(mesh))
      const lines = typed.flatMap(({ said }) => said).toSorted((a, b) => parseFloat(a) - parseFloat(b))
      const tookMs = world.nowMs - beginMs
      t.deepEqual(
        typed.map(({ ends }) => ends),
        [[{}], [{}], [{}]],
        lines.join('\n'),
      )
      t.log(`seed ${seed}: ${tookMs / 1_000} virtual s`)
      if (SEEDS === 1) t.log(lines.join('\n'))
      const after = mesh.guests()
      t.deepEqual(
        after.map(({ host, vm }) => [host, vm]),
        before.map(({ host, vm }) => [host, vm]),
      )
      for (const [n, { count }] of before.entries())
        t.true((after[n]?.count ?? 0) >= count + tookMs * COUNTS_PER_MS - 1, 'a guest was restarted')
    }
  })
