/**
 * Models the site's log without Raft, as the list of states that the real state machine has committed in each
 * generation. A leader commits while it reaches a majority. Members apply the entries that reach them, and join a later
 * generation some time after they meet its leader.
 */
import { generationOf, recovered } from '../../node/state/recovery.ts'
import { applySite, type SiteCommand } from '../../node/state/site-machine.ts'
import { emptySite, type SiteState, type SiteVm } from '../../node/state/site.ts'
import { firstEpoch, nextGeneration } from '../../protocols/epoch.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import type { Machine } from './machine.ts'
import type { Site } from './site.ts'
import { VM } from './vm.ts'

/** The time from the loss of a leader until the next leader is elected. */
const ELECTION_MS = { least: 500, range: 1_500 }
/**
 * The longest time for which a leader that is cut off still believes that it leads. Real Raft notices sooner, but no
 * rule may depend on that.
 */
const DEPOSED_MS = 30_000
/** The probability that a member joins a later generation of the log, which a recovery has started, in one tick. */
const JOIN_ODDS = 0.15

export type Log = {
  readonly generation: number
  /** The committed states by log index. They are never modified. */
  readonly states: SiteState[]
  voters: readonly Machine[]
  leader: Machine | undefined
  electionMs: number
}

export class Logs {
  readonly all: Log[] = []
  readonly #site: Site

  constructor(site: Site) {
    this.#site = site
    const capacity = { cpus: 8, memoryMiB: 4_096, diskBytes: 2 ** 40, driver: 'sim', labels: {} }
    const hosts = Object.fromEntries(site.hosts.map(({ id, name }) => [id, { id, name, ...capacity }]))
    const placed = { host: site.hosts[0]?.id ?? '', epoch: firstEpoch(0), kill: false, deleting: false }
    const log = this.#begin({ ...emptySite(), hosts, vms: { [VM.id]: { ...VM, ...placed } } }, site.machines)
    for (const machine of site.machines) machine.log = log
  }

  /** Returns the VM's record in the newest state of the log's latest generation. */
  get record(): SiteVm {
    const latest = this.all.reduce((a, b) => (b.generation > a.generation ? b : a))
    return latest.states.at(-1)?.vms[VM.id] as SiteVm
  }

  /** Simulates `raft recover` or `raft snapshot restore` on a machine whose peer is stopped. */
  recover(machine: Machine, from: SiteState): void {
    const generation = nextGeneration(Math.max(generationOf(from), machine.log.generation), this.#site.dice)
    const recovery = recovered(generation, Object.keys(from.hosts), from.recovery)
    machine.join(this.#begin({ ...from, recovery }, [machine]))
  }

  /** Makes the log's leader step down, and schedules an election. */
  elect(log: Log): void {
    const { dice, world } = this.#site
    log.leader = undefined
    log.electionMs = world.nowMs + ELECTION_MS.least + dice() * ELECTION_MS.range
  }

  /**
   * Commits a command.
   * @returns The command's outcome, or undefined unless `leader` leads and reaches a majority.
   */
  commit(leader: Machine, command: SiteCommand): Outcome<unknown> | undefined {
    const { log } = leader
    if (log.leader !== leader || !this.#hasMajority(leader)) return undefined
    const before = log.states.at(-1) as SiteState
    const { recovery } = before
    const state = {
      ...before,
      vms: { [VM.id]: { ...(before.vms[VM.id] as SiteVm) } },
      ...(recovery && { recovery: { ...recovery, unheard: { ...recovery.unheard } } }),
    }
    const outcome = applySite(state, command)
    log.states.push(state)
    this.#site.truth.committed(log, command, before, state)
    this.#replicate(log, leader)
    return outcome
  }

  tick(): void {
    const { dice, machines, world } = this.#site
    for (const log of this.all) {
      const { leader } = log
      if (leader !== undefined && (leader.log !== log || !this.#hasMajority(leader))) {
        if (leader.peer !== undefined) leader.peer.leadsUntilMs = world.nowMs + dice() * DEPOSED_MS
        this.elect(log)
      } else if (leader !== undefined) this.#replicate(log, leader)
      else if (world.nowMs >= log.electionMs)
        log.leader = dice.shuffle(log.voters).find((each) => each.log === log && this.#hasMajority(each))
      if (log.generation === 0 || log.leader === undefined) continue
      for (const each of machines) {
        const meets = each.log.generation < log.generation && each.meets(log.leader)
        if (meets && dice.chance(JOIN_ODDS)) each.join(log)
      }
      if (machines.every((each) => each.log === log)) log.voters = machines
    }
  }

  #begin(state: SiteState, voters: readonly Machine[]): Log {
    const log = { generation: generationOf(state), states: [state], voters, leader: undefined, electionMs: 0 }
    this.all.push(log)
    return log
  }

  #hasMajority(leader: Machine): boolean {
    const { log } = leader
    let votes = 0
    for (const each of log.voters) if (each.log === log && each.meets(leader)) votes++
    return 2 * votes > log.voters.length
  }

  #replicate(log: Log, leader: Machine): void {
    const index = log.states.length - 1
    for (const each of this.#site.machines)
      if (each.log === log && each.known < index)
        this.#site.send(leader, each, () => {
          if (each.log !== log) return
          each.known = Math.max(each.known, index)
          each.peer?.apply()
        })
  }
}
