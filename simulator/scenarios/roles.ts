/**
 * Tests the choice of voters and leaders in meshes of complete peers: a voter is lost, or a site with two of five
 * voters; peers flap; many join at once; all restart one after another. Clients write all the time. At the end the
 * voters are those that the rules of protocols/roles/ demand.
 */
import { type Routine, sleep } from '../../node/base/routine.ts'
import { Cluster } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { mostOf } from '../../protocols/roles/spread.ts'
import { type Scenario, Violation } from '../scenario.ts'
import type { World } from '../world.ts'
import { Writers } from '../writers.ts'

/** The time by which the mesh has formed, and its voters have been chosen and promoted. */
const SETTLED_MS = 45_000

type RolesScenario = {
  readonly name: string
  readonly summary: string
  readonly virtualMs: number
  /** The number of peers in each site. */
  readonly sites: (peers: number) => readonly number[]
  readonly peers: number
  readonly moments: readonly string[]
  /** Whether writes may fail in this scenario. A write may fail if a voter is lost just after receiving it. */
  readonly mayFail: boolean
  /** The names of shared uplinks, keyed by the index of the site. */
  readonly uplinks?: Readonly<Record<number, string>>
  /** The range of latencies between sites, if it differs from the default. */
  readonly wanMs?: { readonly min: number; readonly max: number }
  run(world: World, cluster: Cluster, moment: (name: string) => void): void
  end(cluster: Cluster): void
}

const scenario = (terms: RolesScenario): Scenario => ({
  name: `role/${terms.name}`,
  summary: terms.summary,
  virtualMs: terms.virtualMs,
  peers: terms.peers,
  moments: ['formed', ...terms.moments],

  run(world, peers, moment) {
    const sites = terms.sites(peers).map((count, n) => {
      const uplink = terms.uplinks?.[n]
      return { name: `site${n}`, peers: count, ...(uplink !== undefined && { uplink }) }
    })
    const network = terms.wanMs === undefined ? {} : { wanMs: terms.wanMs }
    const cluster = new Cluster(world, { sites, memoryMiB: 4_096, images: new Map(), network })
    const writers = new Writers(cluster)
    const voters = new Watched(cluster)
    cluster.form(() => moment('formed'))
    world.after(SETTLED_MS, () => writers.start())
    terms.run(world, cluster, moment)
    world.after(terms.virtualMs - 5_000, () => writers.stop())
    return {
      check: () => voters.check(),
      end() {
        if (!terms.mayFail && writers.failed.length > 0)
          throw new Violation('no failed write', `${writers.failed.length}: ${writers.failed[0]}`)
        if (writers.done < 100) throw new Violation('writes', `only ${writers.done} were done`)
        terms.end(cluster)
      },
      counts: () => ({
        ...cluster.network.counts,
        writes: writers.done,
        failed: writers.failed.length,
        slowestMs: Math.round(writers.slowestMs),
        changes: voters.changes,
      }),
    }
  },
})

/** Watches the mesh's voters, and counts and records their changes. */
class Watched {
  readonly #cluster: Cluster
  #seen = ''
  #nextMs = 0
  changes = 0

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  check(): void {
    const { nowMs } = this.#cluster.world
    if (nowMs < this.#nextMs) return
    this.#nextMs = nowMs + 100
    const voters = votersOf(this.#cluster)
    const text = voters.map(({ terms }) => terms.name).join(' ')
    if (text === this.#seen || text === '') return
    if (this.#seen !== '') this.changes++
    this.#seen = text
    this.#cluster.world.record(`mesh voters: ${text}`)
  }
}

/** Returns the voters as the mesh's leader records them, or an empty list while there is no leader. */
function votersOf(cluster: Cluster): SimHost[] {
  const [leader] = cluster.hosts
    .flatMap((host) => {
      const group = host.node?.context.agreement.mesh
      return group?.role === 'leader' ? [group.status()] : []
    })
    .toSorted((a, b) => b.term - a.term)
  return (leader?.configuration.voters ?? []).flatMap(
    (member) => cluster.hosts.find(({ terms }) => terms.id === peerOf(member)) ?? [],
  )
}

const sitesOf = (hosts: readonly SimHost[]): { site: string; uplink: string }[] =>
  hosts.map(({ terms }) => ({ site: terms.site, uplink: terms.uplink ?? terms.site }))

function expectVoters(cluster: Cluster, count: number, siteMax: number): SimHost[] {
  const voters = votersOf(cluster)
  const names = voters.map(({ terms }) => terms.name).join(' ')
  if (voters.length !== count) throw new Violation('roles at target', `${count} should vote: ${names}`)
  if (mostOf(sitesOf(voters), 'site') > siteMax) throw new Violation('spread over sites', names)
  return voters
}

function expectRunning(cluster: Cluster, count: number): void {
  const voters = expectVoters(cluster, count, Infinity)
  const gone = voters.filter(({ running }) => !running)
  if (gone.length > 0)
    throw new Violation(
      'roles at target',
      `${gone.map(({ terms }) => terms.name).join(' ')} vote and are gone`,
    )
}

const voterLost = scenario({
  name: 'voter-lost-promote-standby',
  summary: 'a voter is lost for good; a peer of its site, or of a site without a voter, replaces it',
  virtualMs: 110_000,
  peers: 8,
  sites: (peers) => [Math.max(1, peers - 6), 2, 2, 1, 1],
  moments: ['five vote', 'leader lost', 'follower lost'],
  mayFail: true,
  run(world, cluster, moment) {
    world.after(SETTLED_MS + 1_000, () => {
      const voters = votersOf(cluster)
      if (voters.length === 5) moment('five vote')
      const lost = world.random('nemesis').pick(voters)
      const leads = lost.node?.context.agreement.mesh.role === 'leader'
      moment(leads ? 'leader lost' : 'follower lost')
      lost.cutPower()
    })
  },
  end: (cluster) => expectRunning(cluster, 5),
})

const siteLost = scenario({
  name: 'site-lost-2-of-5-voters',
  summary: 'a site with two of five voters is lost; the other three continue and gain a voter',
  virtualMs: 120_000,
  peers: 9,
  sites: (peers) => [3, 3, Math.max(2, peers - 6)],
  moments: ['two of five lost'],
  mayFail: true,
  run(world, cluster, moment) {
    world.after(SETTLED_MS + 1_000, () => {
      const bySite = Map.groupBy(votersOf(cluster), ({ terms }) => terms.site)
      const [site] = [...bySite].find(([, voters]) => voters.length === 2) ?? []
      if (site === undefined) return
      moment('two of five lost')
      for (const host of cluster.hostsOf(site)) host.cutPower()
    })
  },
  end(cluster) {
    const live = expectVoters(cluster, 5, 2).filter(({ running }) => running)
    if (live.length < 4) throw new Violation('roles at target', `${live.length} of 5 voters are left`)
  },
})

const oneOfEachSite = scenario({
  name: 'no-two-voters-same-site',
  summary: 'five or more sites, two behind one uplink: one voter per site, no majority behind the uplink',
  virtualMs: 60_000,
  peers: 12,
  sites: (peers) => [Math.max(2, peers - 9), 3, 2, 1, 1, 1, 1].slice(0, 6),
  uplinks: { 1: 'mast', 2: 'mast', 3: 'mast' },
  moments: ['five vote'],
  mayFail: false,
  run(world, cluster, moment) {
    world.after(SETTLED_MS + 5_000, () => {
      if (votersOf(cluster).length === 5) moment('five vote')
    })
  },
  end(cluster) {
    const voters = expectVoters(cluster, 5, 1)
    if (mostOf(sitesOf(voters), 'uplink') > 2)
      throw new Violation('spread over uplinks', voters.map(({ terms }) => terms.name).join(' '))
  },
})

/**
 * The time after which no client writes, so that idle traffic can be measured. Half of the frames that a peer then
 * receives are telemetry, and a third are Raft messages.
 */
const QUIET_MS = 86_000
const QUIET_FRAMES_PER_S_MAX = 40

const joinStorm = scenario({
  name: 'join-storm-200',
  summary: '200 peers join at once, and voters are chosen in a few changes',
  virtualMs: 90_000,
  peers: 200,
  sites: (peers) => Array.from({ length: 20 }, (_, n) => Math.floor(peers / 20) + (n < peers % 20 ? 1 : 0)),
  moments: ['seven vote'],
  mayFail: false,
  run(world, cluster, moment) {
    world.after(80_000, () => {
      if (votersOf(cluster).length === 7) moment('seven vote')
    })
    world.after(QUIET_MS, () => {
      const { frames } = cluster.network.counts
      world.after(3_500, () => {
        const perSecond = (cluster.network.counts.frames - frames) / 3.5 / cluster.hosts.length
        if (perSecond > QUIET_FRAMES_PER_S_MAX)
          throw new Violation('a quiet mesh', `each peer hears ${perSecond.toFixed(1)} frames a second`)
      })
    })
  },
  end: (cluster) => void expectVoters(cluster, 7, 1),
})

const rollingRestart = scenario({
  name: 'handover-rolling-restart',
  summary: 'all peers restart one after another, and no write fails',
  virtualMs: 130_000,
  peers: 9,
  sites: (peers) => [3, 2, 2, 1, Math.max(1, peers - 8)],
  moments: ['leader stopped', 'voter stopped', 'all restarted'],
  mayFail: false,
  run(world, cluster, moment) {
    const next = (n: number): void => {
      const host = cluster.hosts[n]
      if (host === undefined) return moment('all restarted')
      const mesh = host.node?.context.agreement.mesh
      if (mesh?.role === 'leader') moment('leader stopped')
      if (votersOf(cluster).includes(host)) moment('voter stopped')
      host.stop(() => world.after(500, () => host.start(() => void world.after(2_000, () => next(n + 1)))))
    }
    world.after(SETTLED_MS + 1_000, () => next(0))
  },
  end: (cluster) => expectRunning(cluster, 5),
})

const flap = scenario({
  name: 'flap-does-not-churn',
  summary: 'a voter and a standby flap every few seconds, and the voters stay the same',
  virtualMs: 120_000,
  peers: 7,
  sites: (peers) => [2, 1, 1, 1, 1, Math.max(1, peers - 6)],
  moments: ['voter flapped', 'spare flapped'],
  // With latencies that differ more, the leader may find groups of distant sites (protocols/roles/sides.ts), and move a vote for that
  // reason. The check below would take that for the effect of flapping.
  wanMs: { min: 30, max: 50 },
  mayFail: true,
  run(world, cluster, moment) {
    function* blink(host: SimHost, name: string): Routine {
      while (world.nowMs <= 105_000) {
        moment(name)
        cluster.cutOff(host)
        yield* sleep(3_000)
        cluster.network.heal()
        yield* sleep(5_000)
      }
    }
    let before: string[] = []
    world.after(SETTLED_MS + 1_000, () => {
      const voters = votersOf(cluster)
      before = voters.map(({ terms }) => terms.name)
      const leads = (host: SimHost): boolean => host.node?.context.agreement.mesh.role === 'leader'
      const voter = voters.find((host) => !leads(host))
      const spare = cluster.hosts.find((host) => !voters.includes(host))
      if (voter !== undefined) cluster.run(blink(voter, 'voter flapped'))
      if (spare !== undefined) cluster.run(blink(spare, 'spare flapped'))
    })
    world.after(118_000, () => {
      const after = votersOf(cluster).map(({ terms }) => terms.name)
      if (before.join(' ') !== after.join(' '))
        throw new Violation('no churn', `${before.join(' ')} voted, ${after.join(' ')} do`)
    })
  },
  end: (cluster) => void expectVoters(cluster, 5, 1),
})

export const ROLES: readonly Scenario[] = [
  voterLost,
  siteLost,
  oneOfEachSite,
  joinStorm,
  rollingRestart,
  flap,
]
