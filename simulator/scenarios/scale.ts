/**
 * Measures what a large mesh costs, in virtual seconds and in CPU time. All hosts of an existing mesh start at once,
 * and idle for a while. Then the backbone between two halves of the sites fails, and returns. Each half must notice
 * that the other half is gone, and afterwards all peers must be connected again.
 */
import { poll, type Routine, sleep } from '../../node/base/routine.ts'
import { Cluster, evenSites } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import { type Scenario, Violation } from '../scenario.ts'

const SITE_PEERS = 5
/** The share of the sites on the west side of the backbone. They include the first site, which has the first leader. */
const WEST = 0.6
/** The time until voters are chosen, and peers have sent most of what they publish after a start. */
const SETTLED_MS = 15_000
const IDLE_MS = 10_000
/** The interval between two checks of all hosts. */
const LOOK_MS = 1_000

export const scale: Scenario = {
  name: 'scale',
  summary:
    'a mesh of any size starts at once, idles, and loses its backbone for a while; shows what that takes',
  virtualMs: 900_000,
  peers: 100,
  moments: ['all connected', 'other half gone', 'connected again'],

  run(world, peers, moment, cpuMs) {
    const sites = evenSites(peers, SITE_PEERS)
    const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images: new Map() })
    const { hosts, network } = cluster
    const west = sites.slice(0, Math.ceil(sites.length * WEST)).map(({ name }) => name)
    const [one, other] = [true, false].map((isWest) =>
      hosts.filter(({ terms }) => west.includes(terms.site) === isWest),
    ) as [SimHost[], SimHost[]]
    const isConnected = (): boolean =>
      hosts.every(
        ({ node, peer }) =>
          node?.ready() === true &&
          node.context.observation.liveness.silent.size === 0 &&
          peer?.transport.kept().isSubsetOf(new Set(peer.transport.connected())) === true,
      ) && cluster.leader('mesh') !== undefined

    const figures: Record<string, number> = {}
    let last = { atMs: 0, cpuMs: cpuMs() }
    const report = (name: string): void => {
      const now = { atMs: world.nowMs, cpuMs: cpuMs() }
      figures[`${name}: virtual s`] = Math.round((now.atMs - last.atMs) / 100) / 10
      figures[`${name}: CPU s`] = Math.round((now.cpuMs - last.cpuMs) / 10) / 100
      last = now
    }
    function* reach(name: string, mostMs: number, holds: () => boolean): Routine {
      if (!(yield* poll(mostMs, holds, LOOK_MS)))
        throw new Violation(name, `not within ${mostMs / 1_000} virtual seconds`)
      moment(name)
    }
    let isOver = false
    function* script(): Routine {
      yield* reach('all connected', 120_000, isConnected)
      report('start')
      yield* sleep(SETTLED_MS)
      report('settle')
      yield* sleep(IDLE_MS)
      report('idle')
      network.cutLine('backbone', west, false)
      yield* reach('other half gone', 300_000, () => doNotReach(one, other) && doNotReach(other, one))
      report('cut')
      network.healLine('backbone')
      yield* reach('connected again', 300_000, isConnected)
      report('healed')
      isOver = true
      world.finish()
    }
    cluster.resume(() => cluster.run(script()))
    return {
      end() {
        if (!isOver) throw new Violation('one mesh', 'the scenario did not come to its end')
      },
      counts: () => ({ ...network.counts, ...figures }),
    }
  },
}

/**
 * Returns whether every host in `from` regards every host in `to` as unreachable. A peer of which a host has never
 * heard counts as unreachable.
 */
const doNotReach = (from: readonly SimHost[], to: readonly SimHost[]): boolean =>
  from.every(({ node }) =>
    to.every(({ terms }) => node?.context.observation.liveness.reachability(terms.id).reachable === false),
  )
