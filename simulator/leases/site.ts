/** The site of the lease model: three machines, one VM, and a network whose messages are lost, late or delivered twice. */
import type { Wish } from '../../node/features/failover/pairing/ports.ts'
import type { Random } from '../random.ts'
import type { World } from '../world.ts'
import { Logs } from './logs.ts'
import { Machine } from './machine.ts'
import { Truth } from './truth.ts'

const LAN_MS = 0.3
const LATE_MS = 60_000
/** The longest time for which a call to a driver or a disk may hang. */
const SLOW_MS = 8_000
/** The interval between rounds of heartbeats, elections and reconciliation. */
const TICK_MS = 500

export class Site {
  readonly world: World
  readonly dice: Random
  readonly machines: readonly Machine[]
  /** All machines but a witness. */
  readonly hosts: readonly Machine[]
  readonly logs: Logs
  readonly truth: Truth
  readonly moment: (name: string) => void
  wish: Wish | undefined = { isAutomatic: true, preferred: [] }
  /**
   * The probabilities that a message is late, that a message is delivered again later, and that a call to a driver or
   * disk hangs.
   */
  odds = { late: 0, twice: 0, slow: 0 }

  constructor(world: World, hosts: 2 | 3, moment: (name: string) => void) {
    this.world = world
    this.dice = world.random('leases')
    this.moment = moment
    this.truth = new Truth(this)
    this.machines = [0, 1, 2].map((index) => new Machine(this, index))
    this.hosts = this.machines.slice(0, hosts)
    this.logs = new Logs(this)
    for (const machine of this.machines) machine.start()
    this.#tick()
  }

  machine(id: string): Machine | undefined {
    return this.machines.find((each) => each.id === id)
  }

  /** Whether packets pass both ways. */
  reaches(a: Machine, b: Machine): boolean {
    return passes(a, b) && passes(b, a)
  }

  /** Sends a message. `arrive` runs in whichever peer process is running on `to` when the message arrives. */
  send(from: Machine, to: Machine, arrive: () => void): void {
    const { dice, odds, world } = this
    if (!passes(from, to)) return
    const deliver = (): void => to.peer?.life.run(arrive)
    if (from === to) return void world.after(0, deliver)
    world.after(LAN_MS + to.queueMs + (dice.chance(odds.late) ? dice() * LATE_MS : 0), deliver)
    if (dice.chance(odds.twice)) world.after(dice() * LATE_MS, deliver)
  }

  /** Returns a random duration for a call to a driver or a disk. */
  workMs(): number {
    return this.dice() * (this.dice.chance(this.odds.slow) ? SLOW_MS : 20)
  }

  #tick(): void {
    this.logs.tick()
    for (const { peer } of this.machines) peer?.tick()
    this.world.after(TICK_MS, () => this.#tick())
  }
}

const passes = (from: Machine, to: Machine): boolean =>
  from.isAwake && to.isAwake && (from === to || (from.cuts[to.index] ?? 0) === 0)
