/**
 * Runs the rules of node/features/failover/pairing/ alone, under faults (faults.ts) and checked after every event
 * (truth.ts). Each seed draws a few kinds of fault, so that those faults often coincide. After the faults the VM must
 * run and be armed for automatic takeover again, or wait for an operator for a stated reason.
 */
import { compareEpochs } from '../../protocols/epoch.ts'
import { type Scenario, Violation } from '../scenario.ts'
import { FAULTS, force, hostOf, recover, recoverStandby, restoreFolder } from './faults.ts'
import { Site } from './site.ts'
import { VM } from './vm.ts'

/**
 * The schedule of a run, in virtual ms. The last fault ends by `calm`. After that, the run ends as soon as the VM is
 * armed for automatic takeover by its standby.
 */
const AT = { faults: 5_000, lastFault: 55_000, calm: 85_000, end: 300_000 }
const GAPS_MS = [200, 3_000, 12_000, 25_000]
const LASTS_MS = [1_000, 7_000, 14_000, 25_000, 25_000]
/** The most log recoveries in a run. Two are enough for rival generations, and for a recovery of a recovered log. */
const RECOVERIES_MAX = 2

/** The faults that make a host be lost. Each seed includes one of them, because few other faults lead to a takeover. */
const LOSSES = [
  'power lost',
  'booted alone',
  'suspended',
  'queue filled, then cut',
  'copy lost, then its host, whose proposals come late',
]
const OPERATORS = { 'force tried': force, recovered: recover, 'folder restored': restoreFolder }

export const leases: Scenario = {
  name: 'leases',
  summary: 'the rules of leases and takeovers alone, on a light model of their peers',
  virtualMs: AT.end,
  peers: 3,
  moments: ['taken over', 'forced', ...Object.keys({ ...FAULTS, ...OPERATORS })],

  run(world, _, moment) {
    const dice = world.random('faults')
    const site = new Site(world, dice.chance(0.7) ? 2 : 3, moment)
    const { logs, machines, truth } = site
    const losses = dice.pick([[recover], [recover, restoreFolder], [restoreFolder], []])
    const kinds = [
      ...dice.shuffle(Object.entries(FAULTS)).slice(0, 1 + dice.below(5)),
      dice.pick(Object.entries(FAULTS).filter(([name]) => LOSSES.includes(name))),
      ...Object.entries(OPERATORS).filter(
        ([, fault]) => losses.includes(fault) || (fault === force && dice.chance(0.3)),
      ),
    ]
    const strike = (): void => {
      const [name, fault] = dice.pick(kinds)
      const machine = dice.chance(0.4) ? hostOf(site) : dice.pick(machines)
      const nextMs = dice() * dice.pick(GAPS_MS)
      if (world.nowMs + nextMs < AT.lastFault) world.after(nextMs, strike)
      if (fault === recover && logs.all.length > RECOVERIES_MAX) return
      moment(name)
      machine.say(`FAULT ${name}`)
      const end = fault(machine, site)
      if (end === undefined) return
      world.after((0.5 + dice() / 2) * dice.pick(LASTS_MS), () => {
        machine.say(`END ${name}`)
        end()
      })
    }
    world.after(AT.faults, () => {
      site.odds = {
        late: dice.pick([0, 0, 0.1]),
        twice: dice.pick([0, 0.05, 0.5]),
        slow: dice.pick([0, 0, 0.1]),
      }
      world.after(dice() * 3_000, strike)
      // Some seeds script the recovery of the standby's log, because random faults seldom come in that order.
      if (losses.includes(recover) && world.random('standby').chance(0.2)) recoverStandby(site)
    })
    const look = (): void => {
      for (const machine of machines) machine.start()
      if (whyUnwell(site) === undefined) world.finish()
      else world.after(1_000, look)
    }
    world.after(AT.calm, () => {
      site.odds = { late: 0, twice: 0, slow: 0 }
      look()
    })
    return {
      check: () => truth.check(),
      end() {
        const why = whyUnwell(site)
        if (why !== undefined) throw new Violation('armed again', why)
      },
    }
  },
}

export function whyUnwell(site: Site): string | undefined {
  const { epoch, host, pair } = site.logs.record
  const machine = site.machine(host)
  if (site.machines.some(({ log }) => log !== machine?.log)) return 'its site has several logs'
  if (machine?.peer?.reconciler.whyStuck !== undefined) return undefined
  // In this case the VM needs `vm restore`: a recovery has lost the takeover's entry after the host learned of it, but
  // before the standby did.
  if (machine?.promised !== undefined && compareEpochs(machine.promised, epoch) >= 0) return undefined
  const mark = machine?.peer?.host.markOf(VM.id)
  const isWell = machine?.driver.runs === true && mark?.state === 'armed' && pair?.state === 'armed'
  return isWell ? undefined : `on ${machine?.name} its copy is ${mark?.state}: ${mark?.why}`
}
