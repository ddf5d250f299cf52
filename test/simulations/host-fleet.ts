/** A simulated mesh with a fleet of hosts. Tests control it through the real command line, at the office. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { FleetStatus } from '../../node/rpc/operations/rollouts.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { type Defect, SIGNING_KEY, SimUpgrades } from '../../simulator/upgrades.ts'
import { World } from '../../simulator/world.ts'

export const DEFECTS: readonly Defect[] = ['exits', 'hangs', 'offline']
const IMAGES = new Map(
  ['base', 'v2', 'v3', ...DEFECTS].map((name, seed) => [
    `/${name}`,
    simGuestImage({ bytes: 8 * 4_096, chunkBytes: 4_096, seed, dataChunks: 2 }),
  ]),
)

export const idOf = (release: string): string => IMAGES.get(`/${release}`)?.manifest.image ?? ''
export const upgradesOf = (host: SimHost): SimUpgrades => host.upgrades as SimUpgrades

export class HostFleet {
  readonly cwd = mkdtempSync(join(tmpdir(), 'godwit-hosts-'))
  readonly world: World
  readonly terminals: Terminals
  readonly cluster: Cluster
  readonly sites: readonly string[]
  /** Those of the shops. */
  readonly hosts: SimHost[]
  /** Runs after each event. */
  check = (): void => {}

  /** @param shops The number of hosts, by site. The office has one, and is not in the fleet unless `apply` lists it. */
  constructor(shops: Readonly<Record<string, number>>, seed = 1) {
    this.world = new World(seed, 100_000)
    this.terminals = new Terminals(this.world, { cwd: this.cwd, env: {} })
    this.sites = Object.keys(shops)
    const sites = Object.entries({ office: 1, ...shops }).map(([name, peers]) => ({ name, peers }))
    this.cluster = new Cluster(this.world, {
      sites,
      memoryMiB: 4_096,
      images: new Map(IMAGES),
      keysOf: realKeys,
    })
    this.hosts = this.sites.flatMap((site) => this.cluster.hostsOf(site))
    const defects = new Map(DEFECTS.map((defect) => [idOf(defect), defect]))
    for (const host of this.cluster.hosts)
      host.upgrades = new SimUpgrades(this.world, this.cluster, host, defects)
    writeFileSync(join(this.cwd, 'key'), SIGNING_KEY)
  }

  async play(story: () => Promise<void>): Promise<void> {
    const all = async (): Promise<void> => {
      await this.terminals.wait((done) => this.cluster.form(done))
      await this.terminals.sleep(20_000)
      for (const path of IMAGES.keys()) await this.type(`image import ${path.slice(1)} ${path}`)
      await story()
    }
    try {
      await this.terminals.drive(all(), 48 * 3_600_000, () => this.check())
    } finally {
      rmSync(this.cwd, { recursive: true })
    }
  }

  /** @returns Standard output, and then standard error. */
  async type(line: string, exit = 0, stdin = ''): Promise<string> {
    const { code, err, out } = await this.terminals.type(
      this.cluster.host('office-1'),
      line.split(' '),
      stdin,
    )
    assert.equal(code, exit, `${line}: exit ${code}\n${out}${err}`)
    return out + err
  }

  apply(
    host: object,
    more: { update?: object; [key: string]: unknown } = {},
    flags = '--sign-with key',
    exit = 0,
  ): Promise<string> {
    const update = { deadline: '40s', bake: '10s', ...more.update }
    const document = { fleet: 'hosts', sites: this.sites, host, ...more, update }
    return this.type(`apply -f - ${flags}`.trim(), exit, JSON.stringify(document))
  }

  async status(): Promise<FleetStatus> {
    return (JSON.parse(await this.type('fleet status hosts --json')) as { item: FleetStatus }).item
  }

  async until(what: string, holds: () => unknown, ms = 900_000): Promise<void> {
    const endMs = this.world.nowMs + ms
    while (!(await holds())) {
      const said = (): string =>
        this.world.trace
          .filter((line) => line.includes('updater'))
          .slice(-30)
          .join('\n')
      if (this.world.nowMs > endMs) assert.fail(`${what}\n${await this.type('fleet status hosts')}${said()}`)
      await this.terminals.sleep(2_000)
    }
  }

  /** Whether the host has that release for good, and its peer is ready. */
  static has(host: SimHost, release: string): boolean {
    const { installed, record } = upgradesOf(host)
    const isThere = installed.current === idOf(release) && installed.proven === idOf(release)
    return isThere && record.trial === undefined && host.node?.ready() === true
  }

  untilAllHave(release: string, hosts = this.hosts, ms?: number): Promise<void> {
    return this.until(`all have ${release}`, () => hosts.every((host) => HostFleet.has(host, release)), ms)
  }

  /**
   * From now on each host is interrupted once in each phase of its updater: the hosts in turn by a power cut and by a kill.
   * @returns The phases that were interrupted.
   */
  interruptEachPhase(offset = 0): Set<string> {
    const seen = new Set<string>()
    const all = new Set<string>()
    const dice = this.world.random(`cuts ${this.world.nowMs}`)
    const look = (): void => {
      for (const [at, host] of this.hosts.entries()) {
        const { phase, revision } = upgradesOf(host).record.trial ?? {}
        const key = `${host.terms.name} ${revision} ${phase}`
        if (phase === undefined || seen.has(key)) continue
        seen.add(key)
        const isCut = (at + offset) % 2 === 0
        all.add(phase)
        this.world.after(dice.below(1_000), () => {
          if (!isCut) return upgradesOf(host).killUpdater()
          host.cutPower()
          this.world.after(10_000, () => host.start())
        })
      }
      this.world.after(200, look)
    }
    look()
    return all
  }
}
