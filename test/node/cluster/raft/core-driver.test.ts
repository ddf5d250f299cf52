import test from 'ava'
import { CoreDriver, type HostEffect } from '../../../../node/cluster/raft/core-driver.ts'
import { genesis } from '../../../../protocols/raft/genesis.ts'
import { memberOf } from '../../../../protocols/raft/member.ts'
import { DEFAULT_TIMING } from '../../../../protocols/raft/timing.ts'
import type { RaftEvent } from '../../../../protocols/raft/types.ts'
import { SimStore } from '../../../../simulator/store.ts'
import { World } from '../../../../simulator/world.ts'
import { initialOps } from '../../../../storage/raft-log.ts'

const GROUP = 'mesh'
const member = memberOf('peer1peer1peer1', 'first')

/** The driver of a sole voter's log, and the effects that it handed out. `hear` may cause further events. */
function driven(hear: (effect: HostEffect) => readonly RaftEvent[]): {
  driver: CoreDriver
  world: World
  seen: { effects: HostEffect[]; nested: number; rests: number }
} {
  const world = new World(1)
  const owner = { member, generation: 0 }
  const recovered = genesis([member])
  const seen = { effects: [] as HostEffect[], nested: 0, rests: 0 }
  let performing = false
  const terms = { group: GROUP, cluster: 'cluster', timing: DEFAULT_TIMING, level: 1 }
  const found = { owner, recovered, first: initialOps(GROUP, owner, recovered) }
  const store = new SimStore(world, member, new Map())
  const ports = { clock: world.clock(), dice: world.random('dice'), store, send: () => {} }
  const driver = new CoreDriver(terms, found, ports, {
    perform(effect) {
      if (performing) seen.nested++
      performing = true
      seen.effects.push(effect)
      for (const event of hear(effect)) driver.feed(event)
      performing = false
    },
    settled: () => seen.rests++,
    unwritable: () => {},
    writabilityChanged: () => {},
    appliedIndex: () => 0,
    capture: () => undefined,
  })
  driver.start()
  return { driver, world, seen }
}

const propose = (token: number): RaftEvent => ({
  kind: 'propose',
  proposals: [{ token, data: new Uint8Array([token]) }],
})

test('events that effects cause wait until all effects are performed, in order', (t) => {
  const { driver, world, seen } = driven((effect) => {
    // Two clients propose when this peer leads, and one of them again when its first proposal is in the log.
    if (effect.kind === 'role' && effect.role === 'leader') return [propose(1), propose(2)]
    return effect.kind === 'proposed' && effect.token === 1 ? [propose(3)] : []
  })
  driver.feed({ kind: 'applied', index: 0 })
  driver.feed({ kind: 'campaign' })
  world.run(world.nowMs + 100)
  const proposed = seen.effects.flatMap((effect) => (effect.kind === 'proposed' ? [effect.token] : []))
  t.deepEqual(proposed, [1, 2, 3])
  t.is(seen.nested, 0)
})

test('a log that is stopped by an effect performs no more', (t) => {
  const { driver, world, seen } = driven((effect) => {
    if (effect.kind !== 'role' || effect.role !== 'leader') return []
    driver.stop()
    return [propose(1)]
  })
  driver.feed({ kind: 'campaign' })
  world.run(world.nowMs + 100)
  const last = seen.effects.at(-1)
  t.true(last?.kind === 'role' && last.role === 'leader')
  const { rests } = seen
  driver.feed(propose(2))
  t.is(seen.rests, rests)
})
