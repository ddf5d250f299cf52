/**
 * Simulates a month of two hosts and a remote witness in which no host fails, so no guest may be frozen. Events are
 * drawn over thirty days. A gap between events is shortened to QUIET_MS, because after that time each second is like
 * the one before.
 */
import type { Random } from '../random.ts'
import { type Scenario, Violation } from '../scenario.ts'
import { unplug } from './faults.ts'
import type { Machine } from './machine.ts'
import { whyUnwell } from './scenario.ts'
import { Site } from './site.ts'

const DAYS = 30
const DAY_MS = 86_400_000
const QUIET_MS = 30_000
/** The number of peer crashes, of elections and of WAN cuts on each day, at random times. */
const DAILY = 4
const CRASH_MS = 5_000
const UPGRADE_MS = 20_000
const CUTS_MS = [3_000, 60_000, 3_600_000]
/** The probability that the WAN also fails within seconds of a peer's upgrade or crash. */
const COINCIDENCE = 0.2

type Event = { readonly atMs: number; readonly run: () => void }

/** The scenario of a month without host failures. The benchmark reports its count `freezes`. */
export const leasesMonth: Scenario = {
  name: 'leases-month',
  summary: 'that model for a month of upgrades, short crashes, elections and WAN cuts, which freeze no guest',
  virtualMs: DAYS * DAY_MS,
  peers: 3,
  moments: ['upgrade', 'crash', 'election', 'WAN cut'],

  run(world, _, moment) {
    const site = new Site(world, 2, (name) => {
      throw new Violation('no failover', name)
    })
    const dice = world.random('month')
    const events = Array.from({ length: DAYS }, (_day, day) => dayOf(site, dice, day * DAY_MS, moment))
    let trueMs = -Infinity
    let atMs = 0
    for (const event of events.flat().toSorted((a, b) => a.atMs - b.atMs)) {
      atMs += Math.min(QUIET_MS, event.atMs - trueMs)
      trueMs = event.atMs
      world.at(atMs, event.run)
    }
    return {
      virtualMs: atMs + QUIET_MS,
      check: () => site.truth.check(),
      counts: () => ({ freezes: site.truth.freezes }),
      end() {
        const why = whyUnwell(site)
        if (site.truth.freezes > 0) throw new Violation('no freeze', `${site.truth.freezes} freezes`)
        if (why !== undefined) throw new Violation('armed again', why)
      },
    }
  },
}

/**
 * Returns the events of one day. Only one peer is down at a time: upgrades happen in the first hour, and each crash in
 * its own part of the remaining day.
 */
function dayOf(site: Site, dice: Random, dayMs: number, moment: (name: string) => void): Event[] {
  const { logs, machines, world } = site
  const events: Event[] = []
  const add = (name: string, atMs: number, run: () => void): void =>
    void events.push({
      atMs: dayMs + atMs,
      run() {
        moment(name)
        world.record(name)
        run()
      },
    })
  const cutWan = (atMs: number): void => {
    let heal = (): void => {}
    add('WAN cut', atMs, () => (heal = unplug(machines[2] as Machine)))
    events.push({ atMs: dayMs + atMs + dice() * dice.pick(CUTS_MS), run: () => heal() })
  }
  const restart = (name: string, atMs: number, run: () => void): void => {
    add(name, atMs, run)
    if (dice.chance(COINCIDENCE)) cutWan(atMs + (dice() - 0.5) * 10_000)
  }
  for (const [turn, machine] of dice.shuffle(machines).entries())
    restart('upgrade', turn * 60_000, () =>
      machine.stop(() => world.after(dice() * UPGRADE_MS, () => machine.start())),
    )
  for (let part = 0; part < DAILY; part++) {
    const machine = dice.pick(machines)
    restart('crash', ((part + 0.2 + dice() * 0.7) * DAY_MS) / DAILY, () => {
      machine.kill()
      world.after(dice.chance(0.5) ? CRASH_MS : dice() * CRASH_MS, () => machine.start())
    })
    add('election', dice() * DAY_MS, () => logs.elect(machine.log))
    cutWan(dice() * DAY_MS)
  }
  return events
}
