/** The figures of fleets that come from whole simulated peers. */
import assert from 'node:assert/strict'
import { MESH_GROUP } from '../../../node/state/genesis.ts'
import { runBatch } from '../../../simulator/batch.ts'
import type { SimHost } from '../../../simulator/host.ts'
import { PEERS } from '../../../simulator/peers.ts'
import { fleets } from '../../../simulator/scenarios/fleets.ts'
import { Rollouts } from '../../../simulator/study/rollouts.ts'
import { Scene } from '../../../simulator/study/scene.ts'
import { entriesOf } from '../../../storage/raft-log.ts'
import { lower, type Options, type Row } from '../bench.ts'

/** By the rule of their checker. */
const LOSSES = {
  'local change': 'lost_changes',
  'data disk': 'lost_disks',
  quota: 'exceeded_quotas',
  once: 'repeated_requests',
  '': 'failed_seeds',
}
const NONE = { must: 0, aim: 0 }

export async function seeds({ print, quick }: Options): Promise<Row[]> {
  const job = { scenario: fleets.name, peers: fleets.peers, firstSeed: 1, seeds: quick ? 4 : 1_000 }
  const failures: string[] = []
  await runBatch(PEERS, job, ({ ok, seed, why }) => {
    if (!ok) failures.push(why)
    if (!ok || seed % 100 === 0) print(`seed ${seed} ${why}`)
  })
  return Object.entries(LOSSES).map(([rule, metric]) =>
    lower(
      `seeds, ${job.seeds} with faults`,
      metric,
      failures.filter((why) => why.startsWith(rule)).length,
      'seeds',
      NONE,
    ),
  )
}

export function broken({ quick }: Options): Row[] {
  const count = quick ? 12 : 200
  const { rollouts } = withFleet(count)
  rollouts.cutOffTenth()
  const { ms, sites } = rollouts.publishBroken()
  return [
    lower(
      `broken, ${count} sites, a tenth cut off`,
      'broken_sites',
      ms === undefined ? null : sites,
      'sites',
      NONE,
    ),
  ]
}

export function wave({ print, quick }: Options): Row[] {
  const [count, kills] = quick ? [12, 1] : [200, 3]
  const { rollouts, scene } = withFleet(count)
  rollouts.cutOffTenth()
  const times = Array.from({ length: kills }, () => {
    scene.fallQuiet()
    return rollouts.publishAndKillLeader() ?? Infinity
  })
  print(`ms: ${times.map(Math.round).join(' ')}`)
  return [
    lower(`wave, ${count} sites, worst of ${kills} kills`, 'wave_s', seconds(Math.max(...times)), 's', {
      must: 60,
      aim: 10,
    }),
  ]
}

export function comeBack({ quick }: Options): Row[] {
  const [count, minutes] = quick ? [6, 1] : [40, 60]
  const { rollouts, scene } = withFleet(count)
  rollouts.cutOffTenth()
  for (let n = 0; n < 10; n++) roll(rollouts)
  scene.rest(minutes * 60_000)
  const name = `return, last of ${rollouts.away.length} of ${count} sites, after ten revisions and ${minutes} min`
  return [lower(name, 'return_s', seconds(rollouts.reconnect()), 's', { must: 60, aim: 15 })]
}

export function log({ quick }: Options): Row[] {
  const [rows, count] = quick ? [200, 12] : [2_000, 200]
  const { rollouts, scene } = withFleet(count, rows)
  const { store } = scene.cluster.leader('mesh') as SimHost
  const entries = () => new Map(entriesOf(store.whatACrashLeaves(), MESH_GROUP))
  const before = entries()
  roll(rollouts)
  const after = entries()
  assert(
    before.keys().every((key) => after.has(key)),
    'the log was compacted meanwhile',
  )
  const bytes = after.entries().reduce((sum, [key, { length }]) => sum + (before.has(key) ? 0 : length), 0)
  return [
    lower(`log, ${rows} sites of which ${count} have a peer`, 'log_bytes', bytes, 'bytes', {
      must: 8_000,
      aim: 2_000,
    }),
  ]
}

/** The same mesh twice: with all sites trusted, and with three. */
export function limited({ print, quick }: Options): Row[] {
  const [count, idleMs, rounds] = quick ? [6, 30_000, 1] : [40, 300_000, 8]
  const [before = [], after = []] = [count, 3].map((trusted) => {
    const { rollouts, scene } = withFleet(count, count, trusted)
    const { links } = scene.cluster.network
    const sent = (work: () => void): number[] => {
      const read = (): number[] => scene.plan.sites.map(({ name }) => links.carried(name).upBytes)
      const first = read()
      work()
      const bytes = read().map((each, at) => each - (first[at] ?? 0))
      return [bytes.reduce((sum, each) => sum + each), bytes[0] ?? 0]
    }
    scene.rest(idleMs)
    const [idle = 0] = sent(() => scene.rest(idleMs))
    // The bytes of a single one vary by a third.
    const rollAll = (): void => Array.from({ length: rounds }).forEach(() => roll(rollouts, {}, 256))
    const figures = [idle, ...sent(rollAll)]
    print(`${trusted} trusted: ${figures.join(' ')} bytes`)
    return figures
  })
  return ['idle_bytes', 'rollout_bytes', 'rollout_bytes_of_office'].map((metric, at) =>
    lower(`limited, ${count} sites, over trusted ones`, metric, (after[at] ?? 0) / (before[at] ?? 1), 'x', {
      must: 1.05,
      aim: 1,
    }),
  )
}

/** A quiet mesh whose sites have one host each, and run the first revision. */
function withFleet(count: number, rows = count, trusted = count): { scene: Scene; rollouts: Rollouts } {
  const names = Array.from({ length: rows }, (_, n) => `shop-${n}`)
  const sites = names
    .slice(0, count)
    .map((name) => ({ name, area: '', peers: 1, upMbit: 10, downMbit: 50, cpus: 4, memoryMiB: 4_096 }))
  const between = (value: number): number[][] => sites.map((a) => sites.map((b) => (a === b ? 0 : value)))
  const links = { roundTripMs: between(40), loss: between(0.001), jitter: 0.1, lines: [] }
  const scene = new Scene({ name: 'shops', sites, ...links, images: [], vms: [], events: [] }, 1)
  scene.form(['mesh'])
  for (const name of names.slice(trusted, count)) {
    let isDone = false
    scene.cluster.ask(
      scene.cluster.hosts[0] as SimHost,
      'site.limit',
      { name, dryRun: false },
      ({ ok }) => (isDone = ok),
    )
    assert(scene.until(() => isDone, 90_000) !== undefined, `${name} is not limited`)
  }
  const rollouts = new Rollouts(scene, names.slice(count))
  roll(rollouts, { waves: ['100%'] })
  scene.fallQuiet()
  return { scene, rollouts }
}

function roll(rollouts: Rollouts, update = {}, chunks = 0): void {
  rollouts.publish({ update, chunks })
  assert(rollouts.finish() !== undefined, 'the rollout does not end')
}

const seconds = (ms = Infinity): number | null => (ms === Infinity ? null : ms / 1_000)
