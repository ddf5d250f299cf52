/**
 * A fake of node/drivers/power/power-switch.ts. Each site is one LAN, on which a magic packet starts any host whose NIC
 * is armed for Wake-on-LAN.
 */
import type { PowerSwitch } from '../node/drivers/power/power-switch.ts'
import type { Life } from './peer-process.ts'
import type { World } from './world.ts'

type Host = {
  readonly terms: { readonly name: string; readonly site: string }
  start(): void
  stop(done: () => void): void
  cutPower(): void
  suspend(): () => void
}

const BOOT_MS = 20_000
const RESUME_MS = 2_000

/** All power switches, keyed by world and then by the name of the host. */
const switches = new WeakMap<World, Map<string, SimPower>>()

export class SimPower {
  /** The effect of the host's `sleep.command`. */
  command: 'none' | 'power-off' | 'suspend' | 'fail' | 'nothing' = 'power-off'
  /** Whether the host's firmware ignores magic packets. */
  isDeaf = false
  /** Whether the host has a wake hook, with which it can switch on any host of its site. */
  hasHook = false
  hasCard = true
  /** The number of wake-up signals that were sent to this host. */
  signals = 0
  readonly #world: World
  readonly #host: Host
  #isArmed = false
  #switchOn: (() => void) | undefined

  constructor(world: World, host: Host) {
    this.#world = world
    this.#host = host
    switches.set(world, (switches.get(world) ?? new Map<string, SimPower>()).set(host.terms.name, this))
  }

  get isOff(): boolean {
    return this.#switchOn !== undefined
  }

  pressButton(): void {
    // A host that is still on ignores the button, and its NIC stays armed for Wake-on-LAN.
    if (this.#switchOn === undefined) return
    this.#switchOn()
    this.#switchOn = undefined
    this.#isArmed = false
  }

  /** Returns the power port for a starting peer, and marks the host as switched on. */
  port(life: Life): PowerSwitch {
    const { site } = this.#host.terms
    const soon = (run: () => void): void => void life.clock.after(1, run)
    const settings = (): SimPower => this
    this.#switchOn = undefined
    return {
      get canSleep() {
        return settings().command !== 'none'
      },
      get hasHook() {
        return settings().hasHook
      },
      timeoutMs: 120_000,
      card: (_, done) =>
        soon(() => done(this.hasCard ? { address: site, macs: ['02:00:00:00:00:01'] } : undefined)),
      reaches: ({ address }, done) => soon(() => done(this.hasCard && address === site)),
      arm: (_, done) => {
        this.#isArmed = true
        soon(() => done(undefined))
      },
      sleep: (done) => soon(() => done(this.#sleep(life))),
      wake: ({ card, name }, done) => {
        const other = switches.get(this.#world)?.get(name)
        const isSent = this.hasCard && card?.address === site
        if (other === undefined || !(isSent || this.hasHook)) return soon(() => done('it has no means'))
        other.signals++
        if (other.isOff && (this.hasHook || (other.#isArmed && !other.isDeaf))) other.pressButton()
        soon(() => done(undefined))
      },
    }
  }

  #sleep(life: Life): string | undefined {
    const host = this.#host
    const world = this.#world
    if (this.command === 'suspend') {
      const resume = host.suspend()
      this.#switchOn = () =>
        world.after(RESUME_MS, () => {
          resume()
          if (!life.alive) host.start()
        })
    } else if (this.command === 'power-off')
      host.stop(() => {
        host.cutPower()
        this.#switchOn = () => world.after(BOOT_MS, () => host.start())
      })
    return this.command === 'fail' ? 'sleep.command failed: it ended with status 1' : undefined
  }
}
