/**
 * Generates the *week* of a seed: the phase of random commands and faults. Several operators work at the same time.
 * Each keeps to one VM for a run of commands, and the faults go for the hosts of those VMs, because bugs lie where
 * several things happen to one VM.
 */
import type { SimHost } from '../host.ts'
import type { Random } from '../random.ts'
import type { Chain } from './chain.ts'
import {
  creation,
  type Desk,
  ERRANDS,
  NAMES,
  ON_A_DELETED_VM,
  ON_A_LOST_VM,
  ON_A_VM,
  ON_THE_MESH,
  revision,
  type Row,
} from './commands.ts'
import { FAULTS, isFatal } from './faults.ts'
import { isDrill } from './checkers/changes.ts'
import { outgrowHost, playPlot, type Stage } from './plots.ts'
import { FLEET, OFFICE, type Vm } from './shops.ts'
import { drawHabits, type Till } from './traits.ts'
import { upgradeHosts } from './upgrades.ts'
import { OWN_SITE_ONLY } from './orders.ts'

/** The phase of random commands lasts at least this many virtual ms, and until this many commands were typed. */
const LEAST = { ms: 80_000, commands: 110 }
/** The time that an operator waits for a command before continuing in another terminal. */
const PATIENCE_MS = 6_000
/** The time after which Godwit considers a silent host lost. */
const LOST_MS = 20_000
const FAULTS_LAST_MS = [1_000, 5_000, 14_000, 45_000, 70_000]
/** The most attempts to draw a command, because a drawn kind of command may not apply to the current state. */
const DRAWS_MAX = 20
/**
 * The time for which other commands race with a command. It is long enough for a peer to ask the other sites before it
 * proposes its change.
 */
const RACE_MS = 150
const TURNS = 4
/**
 * In one seed of this many, the only host of the smallest shop (a site of the simulated retail chain) dies. Random
 * faults seldom cause that.
 */
const FIRES_EVERY = 10
/** The seeds in which that host is stolen, by their remainder. Each order of events meets a limited and a trusted shop. */
const THEFTS: Readonly<Record<number, string>> = {
  2: 'theft',
  8: 'unnoticed-theft',
  13: 'theft',
  19: 'unnoticed-theft',
}
const THEFTS_CYCLE = 20
/** The seeds whose week ends with a host that was off while its site's log grew, by their last digit. */
const OUTGROWN = new Set([4, 5])

/** The time within which a command with `--early` has started its guest, if it does. */
const EARLY_MS = 5_000

export class Week {
  readonly #chain: Chain
  readonly #dice: Random
  readonly #repeats: Random
  readonly #till: Till
  /** The kinds of commands that this seed leaves out, so that the remaining kinds are combined more often. */
  readonly #omitted: ReadonlySet<Row>
  /** The VM on which each operator is working. */
  readonly #busyWith: Vm[] = []
  /**
   * The VMs that are reserved for a plot, which is a scripted sequence of commands and faults (plots.ts). Other
   * operators leave them alone, so that the plot's result lasts until the final checks.
   */
  readonly #reserved = new Set<string>()
  #names = 0
  #typed = 0
  #endMs = Infinity

  constructor(chain: Chain) {
    const { dice, share, till } = drawHabits(chain.shops.world)
    this.#chain = chain
    this.#dice = dice
    this.#repeats = chain.shops.world.random('repeats')
    this.#till = till
    this.#omitted = new Set([...ON_A_VM, ...ON_THE_MESH].filter(() => dice.chance(share)))
  }

  async live(): Promise<void> {
    const { shops } = this.#chain
    await this.#openShops()
    this.#endMs = shops.world.nowMs + LEAST.ms
    const operators = shops.sites.slice(1).map((_, number) => this.#operate(number))
    const plots = ['harbour', 'hill'].map((site) => this.#plot(site))
    await Promise.all([
      ...plots,
      ...operators,
      this.#administer(),
      this.#runErrands(),
      this.#rescue(),
      this.#strike(),
      upgradeHosts(this.#chain, (at, line) => this.#type(at, line)),
    ])
    if (!this.#outgrowsHost) return
    this.#chain.endFaults()
    await outgrowHost('hill', { ...this.#stage, strike: (...fault) => this.#chain.strike(...fault) })
  }

  get #outgrowsHost(): boolean {
    return OUTGROWN.has(this.#chain.shops.world.seed % 10)
  }

  /** The helpers of a plot that concerns no single VM. */
  get #stage(): Pick<Stage, 'fresh' | 'shops' | 'strike' | 'type' | 'wait'> {
    const { shops, terminals } = this.#chain
    return {
      ...this.#supply,
      type: (line, at = shops.cluster.host(`${OFFICE}-1`)) => this.#type(at, line),
      strike: (host, fault, forMs) =>
        this.#chain.strike(host, this.#isSpared(host, fault) ? 'power-cut' : fault, forMs),
      async wait(ms, isOver = () => false) {
        for (let leftMs = ms; leftMs > 0 && !isOver(); leftMs -= 200) await terminals.sleep(200)
      },
    }
  }

  get #supply(): Pick<Desk, 'dice' | 'fresh' | 'shops' | 'till'> {
    return {
      shops: this.#chain.shops,
      dice: this.#dice,
      till: this.#till,
      fresh: (prefix) => `${prefix}${++this.#names}`,
    }
  }

  get #isOver(): boolean {
    return this.#chain.shops.world.nowMs >= this.#endMs && this.#typed >= LEAST.commands
  }

  async #openShops(): Promise<void> {
    const { shops, terminals } = this.#chain
    const dice = this.#dice
    const supply = this.#supply
    const office = shops.cluster.host(`${OFFICE}-1`)
    if (dice.chance(0.15)) await this.#type(office, 'peer sleep harbour-3')
    const lines = [revision(supply, ['system-1'])]
    if (shops.cluster.host('cove-1').terms.metered === true) lines.push('site overdraw cove')
    // A witness would pass its log on to the host that was off.
    if (dice.chance(0.8) && !this.#outgrowsHost) lines.push(`site witness hill ${OFFICE}-1`)
    // The VMs are created one name at a time, because a VM may depend on `db`.
    for (const name of NAMES) {
      for (const site of shops.sites)
        if (dice.chance(name === 'db' && site !== OFFICE ? 0.9 : 0.15))
          lines.push(creation(supply, site, name))
      await Promise.all(lines.splice(0).map((line) => this.#type(office, line)))
    }
    await terminals.sleep(10_000)
    for (const site of ['harbour', 'hill'])
      if (dice.chance(0.6))
        await this.#type(office, `vm protect ${site}/${FLEET} --rpo 0 --failover automatic --detach`)
  }

  async #plot(site: string): Promise<void> {
    const dice = this.#dice
    const { shops } = this.#chain
    const isOnTill = site === this.#till.pilot && dice.chance(0.5)
    const name = isOnTill ? FLEET : 'books'
    if (dice.chance(0.8)) this.#reserved.add(`${site}/${name}`)
    if (!isOnTill)
      await this.#type(
        shops.areLimited ? shops.cluster.host(`${site}-1`) : this.#someTerminal(undefined),
        `vm create ${name} --site ${site} --image base --volume ${this.#supply.fresh('v')} ${dice.pick(['', '--tpm'])}`,
      )
    const vm = shops.vmAt(`${site}/${name}`)
    // Only trusted sites fail over to each other.
    const losesSite = !shops.areLimited && shops.world.random(`loss of ${site}`).chance(0.25)
    if (vm !== undefined) await playPlot(this.#stageOf(vm), losesSite)
  }

  #stageOf(first: Vm): Stage {
    const { shops, terminals } = this.#chain
    const vm = (): Vm => shops.vms().get(first.id) ?? first
    const near = (): SimHost =>
      shops.up(first.site).find((host) => !shops.away.has(host)) ?? shops.cluster.host(`${OFFICE}-1`)
    return {
      ...this.#stage,
      dice: this.#dice,
      vm,
      name: first.address,
      revision: (image) => revision(this.#supply, [image]),
      type: (
        line,
        at = shops.areLimited && line.includes(`--to ${OFFICE}`) ? shops.cluster.host(`${OFFICE}-1`) : near(),
      ) => this.#type(at, line),
      race: async (one, other) => {
        const typed = this.#type(near(), one)
        await this.#midway(5)
        const endMs = shops.world.nowMs + RACE_MS
        for (let turn = 0; shops.world.nowMs < endMs; turn++) {
          await this.#type(near(), other(turn))
          await terminals.sleep(2)
        }
        await typed
      },
    }
  }

  /** Waits until a command has requested its change, and then for a random time of up to `ms`. */
  async #midway(ms: number): Promise<void> {
    await this.#chain.terminals.nextChange(1_000)
    await this.#chain.terminals.sleep(this.#dice.below(ms))
  }

  async #operate(number: number): Promise<void> {
    const dice = this.#dice
    const { shops, terminals } = this.#chain
    while (!this.#isOver) {
      let vm = this.#someVm()
      for (let left = dice.pick([2, 8, 20]); left > 0 && vm !== undefined && !this.#isOver; left--) {
        vm = shops.vms().get(vm.id) ?? shops.vmAt(vm.address) ?? vm
        this.#busyWith[number] = vm
        let rows = shops.vms().has(vm.id) ? ON_A_VM : ON_A_DELETED_VM
        const isTwice = dice.chance(0.2)
        // Two operators often type the same kind of command at once.
        if (isTwice && dice.chance(0.4))
          rows = [
            weighted(
              dice,
              rows.map((row) => [row[0], row]),
            ),
          ]
        const typed = [this.#typeOne(rows, vm)]
        if (isTwice) {
          if (dice.chance(0.6)) await this.#midway(dice.pick([10, 100, 1_000]))
          typed.push(this.#typeOne(rows, vm))
        }
        await Promise.all(typed)
        // Sometimes the host fails right after a command, before any replica or standby copy has the change.
        if (dice.chance(0.02))
          this.#strikeLater(
            dice.below(3_000),
            vm.host,
            dice.pick(['power-cut', 'power-cut', 'blackout', 'death']),
          )
        await terminals.sleep(dice.pick([0, 300, 2_000, 6_000]))
        if (shops.away.has(vm.host)) left -= 5
      }
      await terminals.sleep(100)
    }
  }

  async #administer(): Promise<void> {
    const dice = this.#dice
    while (!this.#isOver) {
      const vm = this.#someVm()
      if (vm === undefined) await this.#type(this.#someTerminal(vm), creation(this.#supply, OFFICE, 'db'))
      else await this.#typeOne(ON_THE_MESH, vm)
      await this.#chain.terminals.sleep(dice.below(6_000))
    }
  }

  /**
   * Types this seed's share of the fixed command sequences in ERRANDS. The shares rotate, so a few consecutive seeds
   * cover all errands.
   */
  async #runErrands(): Promise<void> {
    const { shops, terminals } = this.#chain
    for (const errand of ERRANDS.filter((_, at) => at % TURNS === shops.world.seed % TURNS)) {
      await terminals.sleep(this.#dice.below(15_000))
      const at =
        shops.areLimited && this.#dice.chance(0.6)
          ? shops.cluster.host(`${OFFICE}-1`)
          : this.#someTerminal(undefined)
      for (const line of errand) await this.#type(at, line)
    }
  }

  async #rescue(): Promise<void> {
    const { shops, terminals } = this.#chain
    while (!this.#isOver) {
      await terminals.sleep(1_000 + this.#dice.below(6_000))
      const lost = [...shops.vms().values()].filter(
        ({ address, host }) =>
          !this.#reserved.has(address) && shops.world.nowMs - (shops.away.get(host) ?? Infinity) > LOST_MS,
      )
      if (lost.length > 0) await this.#typeOne(ON_A_LOST_VM, this.#dice.pick(lost))
    }
  }

  async #strike(): Promise<void> {
    const dice = this.#dice
    const { shops, terminals } = this.#chain
    const gapMs = (3 * dice.pick([20_000, 40_000, 80_000])) / (shops.sites.length - 1)
    if (shops.world.seed % FIRES_EVERY === 0)
      this.#strikeLater(dice.below(40_000), shops.cluster.host('cove-1'), 'death')
    const theft = THEFTS[shops.world.seed % THEFTS_CYCLE]
    if (theft !== undefined) this.#strikeLater(dice.below(40_000), shops.cluster.host('cove-1'), theft)
    const faults = Object.entries(FAULTS).map(([name, { weight }]) => [weight, name] as const)
    for (let nextMs = shops.world.nowMs + dice.below(gapMs); !this.#isOver; await terminals.sleep(100)) {
      if (shops.world.nowMs < nextMs) continue
      nextMs += dice.below(gapMs)
      const vm: Vm | undefined = dice.pick(this.#busyWith)
      const host =
        dice.pick([vm?.host, vm?.host, shops.hostOf(vm?.record.pair?.standby), undefined]) ??
        dice.pick(shops.cluster.hosts)
      const forMs = this.#strikeLater(0, host, weighted(dice, faults))
      // The host is lost just before its standby returns with a stale copy.
      if (vm !== undefined && vm.record.pair?.standby === host.terms.id && dice.chance(0.5))
        this.#strikeLater(forMs - 100, vm.host, 'power-cut')
    }
  }

  /**
   * Schedules a fault of random duration.
   * @returns How long the fault lasts.
   */
  #strikeLater(afterMs: number, host: SimHost, fault: string): number {
    const { world } = this.#chain.shops
    const forMs = this.#dice.pick(FAULTS_LAST_MS)
    world.after(afterMs, () => {
      if (!this.#isSpared(host, fault) && !this.#isOver) this.#chain.strike(host, fault, forMs)
    })
    return forMs
  }

  /**
   * Returns whether a host is exempt from a fault. No host at the simulated retail chain's office site ever dies, and
   * at most one host dies in a run. A seed that ends with `outgrowHost` saves that death for it.
   */
  #isSpared({ terms }: SimHost, fault: string): boolean {
    return isFatal(fault) && (terms.site === OFFICE || this.#chain.shops.dead.size > 0 || this.#outgrowsHost)
  }

  async #typeOne(rows: readonly Row[], vm: Vm): Promise<void> {
    const dice = this.#dice
    const at = this.#someTerminal(vm)
    const name = at.terms.site === vm.site && dice.chance(0.5) ? vm.record.name : vm.address
    const desk: Desk = { ...this.#supply, at, vm, name }
    const kept = rows.filter((row) => !this.#omitted.has(row))
    for (let draws = 0; draws < DRAWS_MAX && kept.length > 0; draws++) {
      const line = weighted(dice, kept)(desk)
      if (typeof line !== 'string') continue
      const isReserved = line.includes('fleet') && this.#reserved.has(`${this.#till.pilot}/${FLEET}`)
      if (isReserved) continue
      await this.#type(at, line)
      // An operator, or a script that is run again, repeats a command. By then its name may be only another site's.
      if (OWN_SITE_ONLY.test(line) && this.#repeats.chance(line.startsWith('vm delete') ? 0.7 : 0.1))
        await this.#type(at, line)
      return
    }
  }

  async #type(at: SimHost, line: string): Promise<void> {
    this.#typed++
    if (line.includes('--early') && this.#endMs < Infinity) void this.#interruptEarlyStart()
    await Promise.race([this.#chain.type(at, line), this.#chain.terminals.sleep(PATIENCE_MS)])
  }

  /** Strikes a host on which a guest waits for data. These images are so small that chance would seldom hit that moment. */
  async #interruptEarlyStart(): Promise<void> {
    const { shops, terminals } = this.#chain
    for (let leftMs = EARLY_MS; leftMs > 0; leftMs -= 10) {
      const guest = shops.guests().find(({ host, life }) => life.waiting && !shops.away.has(host))
      if (guest !== undefined)
        return void this.#strikeLater(
          0,
          guest.host,
          this.#dice.pick(['line-down', 'cable', 'power-cut', 'kill']),
        )
      await terminals.sleep(10)
    }
  }

  /**
   * Picks a random VM. It favours VMs to which more can happen: VMs of larger sites, and above all VMs in the middle of
   * a broken update or without their standby.
   */
  #someVm(): Vm | undefined {
    const { shops } = this.#chain
    const isExposed = ({ host, id, record }: Vm): boolean =>
      host.disks.isBroken(id) || record.pair?.state === 'behind'
    const vms = [...shops.vms().values()].filter(
      ({ address, spec }) => !isDrill(spec) && !this.#reserved.has(address),
    )
    return vms.length === 0
      ? undefined
      : weighted(
          this.#dice,
          vms.map((vm) => [shops.cluster.hostsOf(vm.site).length * (isExposed(vm) ? 5 : 1), vm]),
        )
  }

  #someTerminal(vm: Vm | undefined): SimHost {
    const { shops } = this.#chain
    const heard = (site?: string): SimHost[] => shops.up(site).filter((host) => !shops.away.has(host))
    // When the simulated shops (branch sites) have only limited rights, commands are typed less often at shops other
    // than the VM's, where most would be refused.
    const far = shops.areLimited && this.#dice.chance(0.6) ? [] : [heard(), shops.up()]
    const groups = [heard(OFFICE), heard(vm?.site), ...far].filter(({ length }) => length > 0)
    return this.#dice.pick(groups.length > 0 ? this.#dice.pick(groups) : shops.cluster.hosts)
  }
}

function weighted<T>(dice: Random, rows: readonly (readonly [number, T])[]): T {
  let left = dice() * rows.reduce((sum, [weight]) => sum + weight, 0)
  return (rows.find(([weight]) => (left -= weight) < 0) ?? rows[0])?.[1] as T
}
