/** Rollouts of a fleet with a VM at every site of a scene, and what is measured of them. A time is undefined if it did not happen. */
import type { Revision } from '../../node/features/fleets/rules/revision.ts'
import { type Release, reportAt, runsBroken, SimFleet } from '../fleet.ts'
import type { SimHost } from '../host.ts'
import type { Scene } from './scene.ts'
import { meshLeader } from './watch.ts'

const UPDATE = { waves: ['2%', '10%', '50%', '100%'], deadline: '5s', bake: '2s' }
const WAIT_MS_MAX = 300_000
/** If no other peer can take over, the leader returns after this time. */
const LEADER_AWAY_MS = 90_000
/** Shorter than a verdict takes to reach the leader. */
const VERDICT_STEP_MS = 20

export class Rollouts {
  away: readonly string[] = []
  readonly #scene: Scene
  readonly #fleet: SimFleet
  readonly #sites: readonly string[]
  #newest: Revision | undefined

  /** The operator types at the first site. @param absent Further rows of the table, whose sites have no peers. */
  constructor(scene: Scene, absent: readonly string[] = []) {
    this.#scene = scene
    this.#fleet = new SimFleet(scene.cluster, scene.cluster.hosts[0] as SimHost)
    this.#sites = [...scene.plan.sites.map(({ name }) => name), ...absent]
  }

  /** Sites without a voter first, so that the others keep a majority. */
  cutOffTenth(): void {
    const { cluster, plan, world } = this.#scene
    const [leader, dice] = [cluster.leader('mesh'), world.random('away')]
    const voting = new Set(leader && cluster.voters('mesh', leader).map(({ terms }) => terms.site))
    const ranked = plan.sites.slice(1).map(({ name }) => ({ name, rank: dice() + Number(voting.has(name)) }))
    this.away = ranked
      .toSorted((a, b) => a.rank - b.rank)
      .slice(0, Math.ceil(plan.sites.length / 10))
      .map(({ name }) => name)
    for (const site of this.away) cluster.network.cutSite(site)
    const gone = this.away.flatMap((site) => cluster.hostsOf(site))
    this.#until(() =>
      gone.every(
        ({ terms }) => cluster.hosts[0]?.node?.context.observation.liveness.reaches(terms.id) === false,
      ),
    )
  }

  publish(release: Partial<Release> = {}): void {
    this.#newest = undefined
    const whole = { ...release, sites: this.#sites, update: { ...UPDATE, ...release.update } }
    this.#fleet.publish(whole, (revision) => (this.#newest = revision))
    this.#until(() => this.#newest !== undefined)
  }

  /** Until the newest revision is stable, and every site that is reached and has room runs it. */
  finish(): number | undefined {
    const isDone = (host: SimHost): boolean =>
      this.#reports(host, 'current') || this.#reports(host, 'blocked')
    return this.#until(() => this.#end() === 'stable' && this.#reached().every(isDone))
  }

  /** @returns The sites beyond the first wave that have run it, and the time until it was withdrawn and no site ran it. */
  publishBroken(): { readonly sites: number; readonly ms: number | undefined } {
    const beyond = new Set<string>()
    this.publish({ isBroken: true })
    const ms = this.#until(() => {
      for (const site of this.#fleet.brokenBeyondPilots()) beyond.add(site)
      return this.#end() === 'withdrawn' && !this.#scene.cluster.hosts.some(runsBroken)
    })
    return { sites: beyond.size, ms }
  }

  /** The mesh's leader loses power when the only pilot has its verdict in its own log. @returns The time until the next wave is open. */
  publishAndKillLeader(): number | undefined {
    const scene = this.#scene
    const leading = meshLeader(scene)?.terms.site
    const pilot = scene.world
      .random(`pilot ${scene.world.nowMs}`)
      .pick(this.#reached().filter(({ terms }) => terms.site !== leading))
    this.publish({ update: { waves: [`name = ${pilot.terms.site}`, ...UPDATE.waves.slice(1)] } })
    const passedMs = scene.until(() => this.#reports(pilot, 'current'), WAIT_MS_MAX, VERDICT_STEP_MS)
    const leader = meshLeader(scene)
    if (passedMs === undefined || leader === undefined) return undefined
    leader.cutPower()
    const back = scene.world.after(LEADER_AWAY_MS, () => leader.start())
    const ms = this.#until(() => (this.#fleet.agreed()?.wave ?? 0) > 1)
    back.cancel()
    leader.start()
    return ms
  }

  /** @returns The time until the last of the sites that were cut off has the newest revision as its target, and so fetches its image. */
  reconnect(): number | undefined {
    const { cluster } = this.#scene
    const hosts = this.away.flatMap((site) => cluster.hostsOf(site))
    cluster.network.heal()
    this.away = []
    return this.#until(() => hosts.every((host) => this.#reports(host)))
  }

  #reached(): SimHost[] {
    return this.#scene.cluster.hosts.filter(({ terms }) => !this.away.includes(terms.site))
  }

  #reports(host: SimHost, state?: string): boolean {
    const report = reportAt(host)
    return (
      report !== undefined &&
      report.target === this.#newest?.number &&
      report.state === (state ?? report.state)
    )
  }

  #end(): string | undefined {
    return this.#fleet.agreed()?.revisions.find(({ number }) => number === this.#newest?.number)?.end
  }

  #until(holds: () => boolean): number | undefined {
    return this.#scene.until(holds, WAIT_MS_MAX)
  }
}
