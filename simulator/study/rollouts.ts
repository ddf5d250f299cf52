/**
 * Runs and measures rollouts of a fleet that has a VM at every simulated site. A returned duration is `undefined` if
 * the awaited event did not happen.
 */
import type { Revision } from '../../node/features/fleets/rules/revision.ts'
import { type Release, reportAt, runsBroken, SimFleet } from '../fleet.ts'
import type { SimHost } from '../host.ts'
import type { Scene } from './scene.ts'
import { meshLeader } from './watch.ts'

const UPDATE = { waves: ['2%', '10%', '50%', '100%'], deadline: '5s', bake: '2s' }
const WAIT_MS_MAX = 300_000
/** If no other peer can take over, the leader returns after this time. */
const LEADER_AWAY_MS = 90_000
/**
 * The interval of polling for a site's verdict on whether a fleet's revision works. It is shorter than the verdict
 * takes to reach the leader.
 */
const VERDICT_STEP_MS = 20

export class Rollouts {
  away: readonly string[] = []
  readonly #scene: Scene
  readonly #fleet: SimFleet
  readonly #sites: readonly string[]
  #newest: Revision | undefined

  /**
   * Sets up a fleet whose operator issues commands at the first site.
   *
   * @param absent Further sites in the fleet's table, which have no peers.
   */
  constructor(scene: Scene, absent: readonly string[] = []) {
    this.#scene = scene
    this.#fleet = new SimFleet(scene.cluster, scene.cluster.hosts[0] as SimHost)
    this.#sites = [...scene.plan.sites.map(({ name }) => name), ...absent]
  }

  /** Cuts off a tenth of the sites. Sites without a voter are chosen first, so that the remaining sites keep a majority. */
  cutOffTenth(): void {
    const { cluster, plan, world } = this.#scene
    const leader = cluster.leader('mesh')
    const dice = world.random('away')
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

  /**
   * Waits until the newest revision is stable, and runs at every reachable site that has capacity for it. Returns the
   * time taken.
   */
  finish(): number | undefined {
    const isDone = (host: SimHost): boolean =>
      this.#reports(host, 'current') || this.#reports(host, 'blocked')
    return this.#until(() => this.#end() === 'stable' && this.#reached().every(isDone))
  }

  /**
   * Publishes a broken revision. Returns how many sites beyond the first wave ran it, and the time until it was
   * withdrawn and no site ran it.
   */
  publishBroken(): { readonly sites: number; readonly ms: number | undefined } {
    const beyond = new Set<string>()
    this.publish({ isBroken: true })
    const ms = this.#until(() => {
      for (const site of this.#fleet.brokenBeyondPilots()) beyond.add(site)
      return this.#end() === 'withdrawn' && !this.#scene.cluster.hosts.some(runsBroken)
    })
    return { sites: beyond.size, ms }
  }

  /**
   * Publishes a fleet's revision with a single pilot site in the first wave, and cuts the power of the mesh's leader as
   * soon as the pilot's own log says that the revision has passed there. Returns the time until the rollout's next wave
   * opens.
   */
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

  /**
   * Reconnects the sites that were cut off. Returns the time until the last of them has the newest revision as its
   * target, and so fetches its image.
   */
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
