/**
 * A day of two hosts and a remote witness in which no host fails, so the armed guest may never be frozen. A gap between
 * events is shortened to QUIET_MS, because after that time each second is like the one before.
 */
import { type Routine, sleep, suspend } from '../../../node/base/routine.ts'
import { Cluster } from '../../cluster.ts'
import { baseImages } from '../../guest.ts'
import { type Scenario, Violation } from '../../scenario.ts'
import { checks } from './checks.ts'
import { SITE } from './desk.ts'
import { armVm, type Stage, type, VM } from './stage.ts'

const DAY_MS = 86_400_000
const QUIET_MS = 30_000
/** The number of peer crashes, of elections and of WAN cuts in the day, at random times. */
const DAILY = 4
const CRASH_MS = 5_000
const UPGRADE_MS = 20_000
const CUTS_MS = [3_000, 60_000, 3_600_000]
/** The probability that the WAN also fails within seconds of a peer's upgrade or crash. */
const COINCIDENCE = 0.2

type Event = { readonly atMs: number; readonly name: string; readonly run: () => void }

export const quietDay: Scenario = {
  name: 'leases-day',
  summary: 'a day of upgrades, short crashes, elections and WAN cuts, which freeze no armed guest',
  virtualMs: 3_600_000,
  peers: 3,
  moments: ['upgrade', 'crash', 'election', 'WAN cut', 'WAN back'],

  run(world, _, moment) {
    const sites = [
      { name: SITE, peers: 2 },
      { name: 'hill', peers: 1 },
    ]
    const images = baseImages(1, { chunks: 8, dataChunks: 2 })
    const cluster = new Cluster(world, { sites, memoryMiB: 4_096, images })
    const dice = world.random('day')
    const desk = { cluster, hosts: cluster.hostsOf(SITE), dice, moment, forced: new Map<string, number>() }
    let stage: Stage | undefined
    let isOver = false
    function* play(): Routine {
      yield* suspend((resume) => cluster.form(resume))
      yield* sleep(5_000)
      yield* type(desk, cluster.host('hill-1'), 'site.witness', { name: SITE, peer: 'hill-1' })
      stage = yield* armVm(desk)
      let lastMs = -CRASH_MS
      for (const { atMs, name, run } of eventsOf(stage).toSorted((a, b) => a.atMs - b.atMs)) {
        yield* sleep(Math.min(QUIET_MS, atMs - lastMs))
        lastMs = atMs
        moment(name)
        world.record(name)
        run()
      }
      yield* sleep(QUIET_MS)
      isOver = true
    }
    cluster.run(play())
    const result = checks(desk, [VM], () => isOver)
    return {
      ...result,
      check() {
        if (stage?.host.hypervisor.runningGuests().length === 0)
          throw new Violation('no freeze', `${VM} does not run on ${stage.host.terms.name}`)
        result.check?.()
      },
    }
  },
}

/**
 * Returns the events of the day. Only one peer is down at a time: upgrades happen in the first minutes, and each crash
 * in its own part of the remaining day.
 */
function eventsOf({ cluster, dice }: Stage): Event[] {
  const { hosts, network, world } = cluster
  const events: Event[] = []
  const add = (name: string, atMs: number, run: () => void): void => void events.push({ atMs, name, run })
  const cutWan = (atMs: number): void => {
    // Each cut has a line of its own, so that the end of one cut does not end another.
    const line = `WAN ${events.length}`
    add('WAN cut', atMs, () => network.cutLine(line, [SITE], false))
    add('WAN back', atMs + dice() * dice.pick(CUTS_MS), () => network.healLine(line))
  }
  const restart = (name: string, atMs: number, run: () => void): void => {
    add(name, atMs, run)
    if (dice.chance(COINCIDENCE)) cutWan(atMs + (dice() - 0.5) * 10_000)
  }
  for (const [turn, host] of dice.shuffle(hosts).entries())
    restart('upgrade', turn * 60_000, () =>
      host.stop(() => world.after(dice() * UPGRADE_MS, () => host.start())),
    )
  for (let part = 0; part < DAILY; part++) {
    const host = dice.pick(hosts)
    restart('crash', ((part + 0.2 + dice() * 0.7) * DAY_MS) / DAILY, () => {
      host.kill()
      world.after(dice.chance(0.5) ? CRASH_MS : dice() * CRASH_MS, () => host.start())
    })
    const leader = dice.pick(cluster.hostsOf(SITE))
    add('election', dice() * DAY_MS, () =>
      cluster.type(leader, 'raft.transfer', { group: 'site', to: leader.terms.name }),
    )
    cutWan(dice() * DAY_MS)
  }
  return events
}
