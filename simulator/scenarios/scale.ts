/**
 * A large mesh that has formed before: all hosts start at once, nothing happens for a while, then the backbone between two
 * halves of the sites fails, and returns. Each half must notice that the other is gone, and afterwards all must be as before.
 * It shows what a mesh of that size takes, in virtual seconds and in CPU time.
 */
import { Cluster } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import { type Scenario, Violation } from '../scenario.ts'
import type { World } from '../world.ts'

const SITE_PEERS = 5
/** Of the sites; the first one has the first leader. */
const WEST = 0.6
/** Until voters are chosen, and most of what peers have to tell after a start is told. */
const SETTLED_MS = 15_000
const IDLE_MS = 10_000
/** Between looks at all hosts. */
const LOOK_MS = 1_000

/** What must have come before the next step, and how long it may take, in virtual ms. */
type Step = { readonly moment: string; readonly mostMs: number; holds(): boolean; next(): void }

export const scale: Scenario = {
  name: 'scale',
  summary:
    'a mesh of any size starts at once, idles, and loses its backbone for a while; shows what that takes',
  virtualMs: 900_000,
  peers: 100,
  moments: ['all connected', 'other half gone', 'connected again'],

  run(world, peers, moment, cpuMs) {
    const sites = sitesOf(peers)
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
    const steps: Step[] = [
      {
        moment: 'all connected',
        mostMs: 120_000,
        holds: isConnected,
        next() {
          report('start')
          world.after(SETTLED_MS, () => report('settle'))
          world.after(SETTLED_MS + IDLE_MS, () => {
            report('idle')
            network.cutLine('backbone', west, false)
            follow(world, steps, moment)
          })
        },
      },
      {
        moment: 'other half gone',
        mostMs: 300_000,
        holds: () => doNotReach(one, other) && doNotReach(other, one),
        next() {
          report('cut')
          network.healLine('backbone')
          follow(world, steps, moment)
        },
      },
      {
        moment: 'connected again',
        mostMs: 300_000,
        holds: isConnected,
        next() {
          report('healed')
          world.finish()
        },
      },
    ]
    cluster.resume(() => follow(world, steps, moment))
    return {
      end() {
        if (steps.length > 0) throw new Violation('one mesh', 'the scenario did not come to its end')
      },
      counts: () => ({ ...network.counts, ...figures }),
    }
  },
}

/** Looks whether the next step can be taken, again and again. */
function follow(world: World, steps: Step[], moment: (name: string) => void): void {
  const step = steps.shift()
  if (step === undefined) return
  const untilMs = world.nowMs + step.mostMs
  const look = (): void => {
    if (step.holds()) {
      moment(step.moment)
      return step.next()
    }
    if (world.nowMs >= untilMs)
      throw new Violation(step.moment, `not within ${step.mostMs / 1_000} virtual seconds`)
    world.after(LOOK_MS, look)
  }
  look()
}

/** Peers of which a host has never heard are none that it reaches. */
const doNotReach = (from: readonly SimHost[], to: readonly SimHost[]): boolean =>
  from.every(({ node }) =>
    to.every(({ terms }) => node?.context.observation.liveness.reachability(terms.id).reachable === false),
  )

function sitesOf(peers: number): { name: string; peers: number }[] {
  const count = Math.max(2, Math.round(peers / SITE_PEERS))
  return Array.from({ length: count }, (_, n) => ({
    name: `site${n}`,
    peers: Math.floor(peers / count) + (n < peers % count ? 1 : 0),
  }))
}
