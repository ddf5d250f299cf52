/**
 * Three sites with one host each, VMs that move between them, and hosts that return with a damaged record in a log. No
 * VM runs twice, and in the end each runs once.
 */
import test from 'ava'
import { OneOwner } from '../../simulator/checkers/one-owner.ts'
import { random } from '../../simulator/random.ts'
import { SimStore } from '../../simulator/store.ts'
import { Mesh } from '../node/mesh.ts'
import { LONG, seedsUpTo } from '../tier.ts'

const SEEDS = 6
const ROUNDS = 8
const SITES = ['aa', 'bb', 'cc'] as const

type Seen = Record<'rebuilt' | 'mended' | 'quarantined' | 'moved' | 'stopped', number>

/** Flips a bit of one record under a prefix, while the host's peer is stopped. */
function damage(mesh: Mesh, name: string, prefix: string, dice: ReturnType<typeof random>): void {
  const host = mesh.host(name)
  const pairs = new Map(host.store.whatACrashLeaves().recovered(''))
  const keys = [...pairs.keys()].filter(
    (key) => key.startsWith('raft/') && key.includes(prefix) && !key.includes('/copy/'),
  )
  // Mostly the newest entries, where data can be lost.
  const key = dice.chance(0.5)
    ? keys.filter((each) => each.includes('/entry/')).at(-1 - dice.below(3))
    : dice.pick(keys)
  if (key === undefined) return
  const value = Uint8Array.from(pairs.get(key) ?? [])
  const place = dice.below(value.length)
  value[place] = (value[place] ?? 0) ^ (1 << dice.below(8))
  pairs.set(key, value)
  host.store = new SimStore(mesh.world, name, pairs)
}

function hostile(seed: number, seen: Seen): void {
  const dice = random(seed, 'damaged logs')
  const mesh = new Mesh(SITES.map((name) => ({ name, peers: 1 })))
  const owner = new OneOwner(
    () => mesh.guests(),
    () => mesh.world.changes,
  )
  const run = (ms: number): void => mesh.world.run(mesh.world.nowMs + ms, () => owner.check())
  const ids = ['web', 'mail'].map((name) => ({ name, id: mesh.running(name, 'aa-1') }))

  for (let round = 0; round < ROUNDS; round++) {
    for (const { name, id } of ids) {
      const [at] = mesh.whereRuns(id)
      const to = dice.pick(SITES)
      if (at !== undefined && !at.startsWith(to))
        mesh.ask(at, 'vm.move', { name, to, mode: 'cold', dryRun: false })
    }
    run(dice.below(12_000))
    // The first host is the only voter of the mesh's group, and others have its log: an operator must repair that.
    const victim = dice.pick(SITES)
    const host = mesh.host(`${victim}-1`)
    if (dice.chance(0.5)) host.kill()
    else host.cutPower()
    damage(mesh, `${victim}-1`, victim === 'aa' || dice.chance(0.7) ? `site/${victim}` : 'mesh', dice)
    host.start()
    for (const group of [
      mesh.context(`${victim}-1`).agreement.site,
      mesh.context(`${victim}-1`).agreement.mesh,
    ]) {
      const { how, why } = group.opened
      if (how === 'quarantined') seen.quarantined++
      if (how === 'rebuilt') seen[/nothing is lost/.test(why) ? 'rebuilt' : 'mended']++
    }
    run(dice.below(20_000))
  }
  run(180_000)
  for (const { name, id } of ids) {
    const on = mesh.whereRuns(id)
    if (on.length === 1) seen.moved += Number(on[0] !== 'aa-1')
    else if (on.length > 1 || !isStopped(mesh, id)) {
      throw new Error(`seed ${seed}: ${name} runs on ${on.join(', ') || 'no host'}`)
    } else seen.stopped++
  }
}

/**
 * Its guest was being shut down for a move, and the record of that move is lost. So it counts as a guest that powered
 * itself off, and is wanted stopped on the only host that holds it.
 */
const isStopped = (mesh: Mesh, id: string): boolean =>
  SITES.map((site) => `${site}-1`).filter((host) => {
    const agreed = mesh.vm(host, id)
    return agreed?.wanted === 'stopped' && mesh.context(host).vms.grantOf(id) !== undefined
  }).length === 1

test('no VM runs twice and none is lost, whichever record of a log is damaged', (t) => {
  const seen: Seen = { rebuilt: 0, mended: 0, quarantined: 0, moved: 0, stopped: 0 }
  for (const seed of seedsUpTo(SEEDS)) t.notThrows(() => hostile(seed, seen), `seed ${seed}`)
  t.log(seen)
  const { stopped: _stopped, ...must } = seen
  if (LONG) t.true(Object.values(must).every((count) => count > 0))
})
