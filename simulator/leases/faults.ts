/**
 * The faults of the lease model's machines, and the actions of operators. A fault that lasts returns a function that
 * ends it.
 */
import { silentIn } from '../../node/state/recovery.ts'
import type { SiteState } from '../../node/state/site.ts'
import { compareEpochs } from '../../protocols/epoch.ts'
import { newUlid } from '../../protocols/ids.ts'
import type { Machine } from './machine.ts'
import type { Site } from './site.ts'
import { VM } from './vm.ts'

type Fault = (machine: Machine, site: Site) => (() => void) | void

const DAY_MS = 86_400_000
/** The time for which messages queue up before the link is cut. It is longer than the interval between lease renewals. */
const QUEUED_MS = 1_200
/** The time by which a guest has given up on the lost synchronous copy of its disks, and writes without it. */
const COPY_LOST_MS = 4_000

/**
 * The time for which the standby stays cut off. It is longer than a takeover needs after the recovery of the standby's
 * log.
 */
const STANDBY_ALONE_MS = 25_000

export const hostOf = (site: Site): Machine => site.machine(site.logs.record.host) as Machine
const othersOf = (machine: Machine): Machine[] => machine.site.machines.filter((each) => each !== machine)

function cut(pairs: readonly (readonly [from: Machine, to: Machine])[]): () => void {
  const add = (count: number): void => {
    for (const [{ cuts }, { index }] of pairs) cuts[index] = (cuts[index] ?? 0) + count
  }
  add(1)
  return () => add(-1)
}

export const unplug = (machine: Machine): (() => void) =>
  cut(othersOf(machine).flatMap((other) => [[machine, other] as const, [other, machine] as const]))

export const FAULTS: Readonly<Record<string, Fault>> = {
  'power lost'(machine) {
    machine.cutPower()
    return () => machine.boot()
  },
  'booted alone'(machine, { dice, world }) {
    machine.cutPower()
    world.after(dice() * 5_000, () => machine.boot())
    return unplug(machine)
  },
  suspended(machine) {
    machine.suspend()
    return () => machine.wake()
  },
  'peer killed'(machine) {
    machine.kill()
    return () => machine.start()
  },
  'peer stopped'(machine) {
    machine.stop(() => {})
    return () => machine.start()
  },
  'peer stalled'({ peer }) {
    peer?.stall()
    return () => peer?.resume()
  },
  'guest crashed': ({ driver }) => driver.end(),
  unplugged: unplug,
  'link cut one way': (machine, { dice }) => cut([[machine, dice.pick(othersOf(machine))]]),
  'copy lost, then its host, whose proposals come late'(_, site) {
    const { dice, logs, world } = site
    const host = hostOf(site)
    const standby = site.machine(logs.record.pair?.standby ?? '')
    if (standby !== undefined) world.after(COPY_LOST_MS, unplug(standby))
    const timer = world.after(COPY_LOST_MS, () => {
      host.cutPower()
      const { log, proposed } = host
      for (const command of proposed)
        world.after(dice() * 5_000, () => log.leader && logs.commit(log.leader, command))
    })
    return () => {
      timer.cancel()
      world.after(COPY_LOST_MS, () => host.boot())
    }
  },
  // In this fault, the last answers reach the VM's host long after the other machines last heard from that host.
  'queue filled, then cut'(_, site) {
    const { dice, world } = site
    const machine = hostOf(site)
    let heal: (() => void) | undefined
    machine.queueMs = 3_000 + dice() * 4_500
    const timer = world.after(QUEUED_MS, () => (heal = unplug(machine)))
    return () => {
      timer.cancel()
      heal?.()
      machine.queueMs = 0
    }
  },
  'log lags': (machine, { dice, world }) => void (machine.lagsUntilMs = world.nowMs + dice() * 20_000),
  election: ({ log }, { logs }) => logs.elect(log),
  'disk full'(machine) {
    machine.isFull = true
    return () => (machine.isFull = false)
  },
  'wall clock jumped': ({ peer }, { dice }) => peer?.life.jump(dice.pick([-400, -1, 1, 400]) * DAY_MS),
  'rule changed'({ id }, site) {
    const { dice, hosts } = site
    const preferred = hosts.some((each) => each.id === id) ? [id] : []
    site.wish = dice.pick([
      undefined,
      { isAutomatic: false, preferred: [] },
      { isAutomatic: true, preferred },
    ])
    return () => (site.wish = { isAutomatic: true, preferred: [] })
  },
  'guest needed alone': ({ peer }) => {
    const end = peer?.host.whileAlone(VM.id, 'its disks are changed', () => {})
    return () => end?.({ ok: true, value: undefined })
  },
  'VM restored'({ id, peer, promised }, { dice }) {
    // This simulated restore of the VM follows the steps of node/features/points/restore.ts.
    if (peer === undefined || peer.isStalled || peer.record.host !== id) return
    const isGivenUp = promised !== undefined && compareEpochs(promised, peer.record.epoch) >= 0
    if (isGivenUp && silentIn(peer.view.state).length > 0) return
    const origin = { id: newUlid(0, dice), lineage: [] }
    const { disks, epoch, spec } = peer.record
    peer.propose({ kind: 'vm-restore', vm: VM.id, epoch, spec, disks, origin }, () => {})
  },
}

/** Simulates `vm start --force` on a machine where the VM is waiting to start, and otherwise `vm failover --force`. */
export const force: Fault = ({ peer }, { truth }) => {
  if (peer === undefined || peer.isStalled) return
  if (!peer.host.isWaiting(VM.id)) return peer.standby.takeByForce(VM.id, () => {})
  // The invariant checker is told of the forced start before the peer's answer as well as after it, because a crash of
  // the peer may lose the answer.
  truth.force()
  peer.host.force(VM.id, (outcome) => outcome.ok && truth.force())
}

/**
 * Simulates `raft recover` from the machine's own log, or `raft snapshot restore` of any earlier state. The machine is
 * usually cut off from the other machines meanwhile.
 */
export const recover: Fault = (machine, { dice, logs }) => {
  if (!machine.isAwake) return
  const { known, log } = machine
  machine.kill()
  logs.recover(machine, log.states[dice.chance(0.7) ? known : dice.below(log.states.length)] as SiteState)
  machine.start()
  return dice.chance(0.8) ? unplug(machine) : undefined
}

/**
 * Cuts the standby off until the VM's host continues without it, and then recovers the standby's log, in which the VM
 * is still armed.
 */
export function recoverStandby(site: Site): void {
  const { logs, world } = site
  const standby = site.machine(logs.record.pair?.standby ?? '')
  if (standby === undefined) return
  world.after(STANDBY_ALONE_MS, unplug(standby))
  world.after(2 * COPY_LOST_MS, () => recover(standby, site)?.())
}

/** Backs up the records in a machine's data folder. Ending the fault restores that backup and runs `peer replace`. */
export const restoreFolder: Fault = (machine) => {
  const backup = new Map(machine.records)
  return () => {
    machine.say('its notes are restored')
    machine.kill()
    machine.records = backup
    machine.incarnation++
    machine.isReplaced = true
    machine.isUnconfirmed = true
    machine.start()
  }
}
