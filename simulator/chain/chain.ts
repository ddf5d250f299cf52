/**
 * One run of the simulated retail chain, whose shops are sites: performs commands and faults, writes them down as a
 * script, and shows everything to the checkers.
 */
import { writeFileSync } from 'node:fs'
import type { ProblemView } from '../../node/rpc/views.ts'
import { volumesOf } from '../../node/state/volumes.ts'
import { Addresses } from '../checkers/addresses.ts'
import type { SimHost } from '../host.ts'
import { type Ran, Terminals } from '../terminals.ts'
import type { World } from '../world.ts'
import { adviceIn, checkAdvice } from './checkers/advice.ts'
import { Applied } from './checkers/applied.ts'
import { BrokenPaths } from './checkers/broken-paths.ts'
import { Changes } from './checkers/changes.ts'
import { Data } from './checkers/data.ts'
import { Points } from './checkers/points.ts'
import { Results } from './checkers/results.ts'
import { Rollouts } from './checkers/rollouts.ts'
import { Takeovers } from './checkers/takeovers.ts'
import { checkTwins } from './checkers/twins.ts'
import { type Lie, Told } from './claims/told.ts'
import { Coverage } from './coverage.ts'
import { FAULTS, isFatal } from './faults.ts'
import { type Flag, Orders } from './orders.ts'
import { type Line, lineOf, printStep, type Step } from './script.ts'
import { Shops } from './shops.ts'

export type Finding = {
  readonly atMs: number
  readonly rule: string
  readonly subject: string
  readonly what: string
}

/** The interval at which the checkers run. Guests are also checked whenever a guest starts or ends. */
const LOOK_MS = 500
/**
 * The time after the end of a fault during which a guest is excused for not being in the state that a command asked
 * for.
 */
const AFTERMATH_MS = 15_000

export class Chain {
  readonly shops: Shops
  readonly terminals: Terminals
  readonly orders: Orders
  readonly data: Data
  readonly told: Told
  readonly coverage = new Coverage()
  readonly script: Step[] = []
  /** The first violation of each rule for each subject. A run continues after a violation. */
  readonly findings: Finding[] = []
  readonly #applied: Applied
  readonly #brokenPaths: BrokenPaths
  readonly #changes: Changes
  readonly #points: Points
  readonly #results: Results
  readonly #rollouts: Rollouts
  readonly #takeovers: Takeovers
  readonly #addresses = new Addresses()
  /** The hosts that each active fault affects, keyed by the function that ends the fault. */
  readonly #faults = new Map<() => void, readonly SimHost[]>()
  /** When the last fault of each host has ended. */
  readonly #healedMs = new Map<SimHost, number>()
  #guestChanges = 0
  #lookedMs = 0

  /** @param folder An empty folder for the files that commands export. */
  constructor(world: World, shops: number, folder: string, lie?: Lie) {
    this.shops = new Shops(world, shops)
    this.terminals = new Terminals(world, { cwd: folder, env: { PAY: 'secret' } })
    this.told = new Told(this, lie)
    this.orders = new Orders(this.shops)
    this.data = new Data(this.shops, this.orders, this.flag)
    this.#applied = new Applied(this.shops, this.orders, this.flag)
    this.#brokenPaths = new BrokenPaths(this.shops, this.flag)
    this.#changes = new Changes(this.shops, this.orders, this.flag)
    this.#points = new Points(this.shops, this.orders, this.flag)
    this.#results = new Results(this.shops, this.orders, this.data, this.flag)
    this.#takeovers = new Takeovers(this.shops, this.orders, this.flag)
    this.#rollouts = new Rollouts(this.shops, this.flag)
  }

  readonly flag: Flag = (rule, subject, what) => {
    if (this.findings.some((each) => each.rule === rule && each.subject === subject)) return
    this.shops.world.record(`VIOLATION ${rule}: ${subject}: ${what}`)
    this.findings.push({ atMs: Math.round(this.shops.world.nowMs), rule, subject, what })
  }

  async type(at: SimHost, typed: Line | string): Promise<Ran> {
    const line = typeof typed === 'string' ? lineOf(typed) : typed
    const { world } = this.shops
    this.#look()
    this.#note({ ...line, atMs: Math.round(world.nowMs), host: at.terms.name })
    const order = this.orders.begin(at, line)
    this.#results.typed(order)
    const { exchanges, ...ran } = await this.terminals.type(at, line.words, line.stdin)
    world.record(`exit ${ran.code} of ${order.text}${ran.code === 0 ? '' : `: ${lastWords(ran)}`}`)
    this.#look()
    this.orders.end(order, ran.code, exchanges)
    this.coverage.typed(exchanges, ran.code)
    if (ran.err.includes('a bug in godwit'))
      this.flag('bug', at.terms.name, `${order.text}: ${lastWords(ran)}`)
    const named = this.shops.cluster.hosts.find(({ terms }) => ran.err.includes(terms.id))
    if (named !== undefined)
      this.flag('id for a name', order.command, `${named.terms.name}: ${lastWords(ran)}`)
    checkAdvice(this.shops, this.flag, at, ran.err + ran.out, line.words)
    if (ran.code !== 0) return ran
    // A simulated peer keeps exported disks in memory, but `vm import` looks for their files, so empty files stand in
    // for them.
    for (const { method, params } of exchanges)
      if (method === 'point.export') writeFileSync((params as { path: string }).path, '')
    this.#changes.succeeded(order)
    const hosts = order.vms.values().flatMap(({ site }) => this.shops.cluster.hostsOf(site))
    if (hosts.every((host) => this.#isCalm(host, order.typedMs))) this.#results.succeeded(order, exchanges)
    if (order.command === 'peer remove') this.#carryAway(order.rest[0] ?? '')
    return ran
  }

  /** Returns the problems that `status` reports at a host, and checks their advice. */
  async problemsAt(host: SimHost): Promise<ProblemView[]> {
    const { out } = await this.terminals.type(host, ['status', '--json'])
    const problems =
      out === '' ? [] : (JSON.parse(out) as { item: { problems: ProblemView[] } }).item.problems
    checkAdvice(this.shops, this.flag, host, adviceIn(problems))
    return problems
  }

  /**
   * Injects the named fault into a host for `forMs`, unless the host is off or already has a fault.
   * @returns A function that ends the fault early.
   */
  strike(host: SimHost, name: string, forMs: number): () => void {
    const { shops } = this
    const fault = FAULTS[name]
    if (fault === undefined)
      throw new Error(`there is no fault ${name}: use ${Object.keys(FAULTS).join(', ')}`)
    const near = fault.silences === 'site' ? shops.cluster.hostsOf(host.terms.site) : [host]
    const hosts = fault.isEverywhere === true ? shops.up() : near
    const struck = fault.isHarmless === true ? [] : hosts
    if (!shops.up().includes(host) || [...this.#faults.values()].flat().some((each) => struck.includes(each)))
      return () => {}
    this.#look()
    // The host may have just received points from another one, and cannot be asked once it is struck.
    this.#points.look()
    const step = { atMs: Math.round(shops.world.nowMs), host: host.terms.name, fault: name, forMs }
    this.#note(step)
    if (isFatal(name)) this.#writeOff(host)
    const undo = fault.strike(host, shops)
    if (fault.silences !== undefined) for (const each of struck) shops.away.set(each, shops.world.nowMs)
    const end = (): void => {
      if (!this.#faults.delete(end)) return
      step.forMs = Math.round(shops.world.nowMs) - step.atMs
      undo?.()
      for (const each of struck) {
        this.#healedMs.set(each, shops.world.nowMs)
        if (!shops.dead.has(each)) shops.away.delete(each)
        else if (each.running) each.cutPower()
      }
    }
    this.#faults.set(end, struck)
    shops.world.after(forMs, end)
    return end
  }

  endFaults(): void {
    for (const end of this.#faults.keys()) end()
  }

  /** Runs the checkers that are due. It is called after every simulated event. */
  check(): void {
    const { changes, nowMs } = this.shops.world
    if (changes !== this.#guestChanges) {
      this.#guestChanges = changes
      this.#look()
      checkTwins(this.shops, this.orders, this.flag)
    }
    this.#points.check()
    if (nowMs < this.#lookedMs + LOOK_MS) return
    this.#lookedMs = nowMs
    this.#look()
    this.#results.look()
    this.#points.look()
    this.#rollouts.look()
    this.#takeovers.look((host, sinceMs) => this.#isCalm(host, sinceMs))
    this.#brokenPaths.look((host) => this.#isStruck(host))
    this.coverage.ran(this.shops.guests())
    for (const host of this.shops.cluster.hosts) {
      this.#addresses.check(host)
      for (const bug of host.bugs.splice(0)) this.flag('bug', host.terms.name, bug)
    }
  }

  end(): void {
    this.#changes.end()
    this.#results.end()
  }

  #look(): void {
    this.orders.look()
    this.#applied.look()
    this.#changes.look()
    this.data.look()
  }

  #note(step: Step): void {
    this.script.push(step)
    this.shops.world.record(printStep(step).replace(/^\S+ /, ''))
  }

  #isStruck(host: SimHost): boolean {
    return [...this.#faults.values()].flat().includes(host)
  }

  #isCalm(host: SimHost, sinceMs: number): boolean {
    return (
      !this.#isStruck(host) &&
      (this.#healedMs.get(host) ?? -Infinity) + AFTERMATH_MS < sinceMs &&
      !this.shops.recovered.has(host.terms.site)
    )
  }

  /** Tells the checkers to expect no data that only this host had. */
  #writeOff(host: SimHost): void {
    const { shops } = this
    shops.dead.add(host)
    // The checker looks at the hosts again first, because a snapshot may have followed its VM to this host since the
    // last check.
    this.#results.look()
    this.#results.died(host)
    this.data.died(host, (id, volume) => {
      const vm = shops.vms().get(id)
      const isPaired = host.node?.context.ports.drivers.pairing.links.of(id)?.state === 'paired'
      if (vm === undefined || vm.record.deleting || !isPaired || vm.record.pair?.state === 'behind')
        return false
      return (
        volume === undefined || volumesOf(vm.record).some((held) => held.volume === volume && !held.isRemoved)
      )
    })
  }

  /**
   * Switches a removed host off for good. The checkers still expect all data, because the successful removal promised
   * that nothing is lost.
   */
  #carryAway(name: string): void {
    const host = this.shops.cluster.host(name.split('/').at(-1) ?? '')
    this.shops.dead.add(host)
    this.shops.away.set(host, this.shops.world.nowMs)
    if (host.running || host.upgrades?.hasPowerInTrial === true) host.cutPower()
  }
}

const lastWords = ({ err, out }: Ran): string =>
  (err.includes('godwit: ') ? err.slice(err.indexOf('godwit: ')) : err + out)
    .replaceAll(/\S*godwit-chain-\w+/g, '.')
    .replaceAll(/\s+/g, ' ')
    .slice(0, 400)
