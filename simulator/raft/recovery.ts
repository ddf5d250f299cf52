/**
 * The liveness phase. Faults have ended, and each group must recover: it has a leader, all operations are decided,
 * every member is up to date, no configuration is joint, and a last write is answered. checkers/liveness.ts says how
 * long that may take.
 */
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { SNAPSHOT_PART_BYTES } from '../../protocols/limits.ts'
import { isVoter, membersOf } from '../../protocols/raft/configuration.ts'
import * as logs from '../../protocols/raft/log.ts'
import { type Bounds, boundsOf } from './checkers/liveness.ts'
import { Client, WAITS_US } from './client.ts'
import type { Group } from './group.ts'
import type { Member } from './member.ts'
import type { Simulation } from './simulation.ts'

/** The interval at which the groups are checked. */
const CHECK_US = 20_000

type RecoveringGroup = {
  readonly group: Group
  readonly bounds: Bounds
  /** The time from the end of faults until the group had a leader, or undefined while it has had none. */
  ledUs: number | undefined
  asked: boolean
  answered: boolean
}

/** The times from the end of faults until every group had a leader, and until every group had recovered, in µs. */
export type Recovery = { readonly leaderUs: number; readonly recoveredUs: number }

/**
 * Runs until all groups have recovered.
 * @throws Violation when that takes too long.
 */
export function recoverGroups(simulation: Simulation): Recovery {
  const { timeline, clients } = simulation
  const startUs = timeline.nowUs
  const groups = simulation.groups.map((group): RecoveringGroup => ({
    group,
    bounds: boundsFor(simulation, group),
    ledUs: undefined,
    asked: false,
    answered: false,
  }))
  for (;;) {
    timeline.run(timeline.nowUs + CHECK_US)
    const forUs = timeline.nowUs - startUs
    for (const each of groups) if (leaderOf(each.group) !== undefined) each.ledUs ??= forUs
    const led = groups.every(({ ledUs }) => ledUs !== undefined)
    if (led) for (const client of clients) client.stopped = true
    for (const each of groups) finish(simulation, each)
    const busy = clients.find((client) => client.busy)
    const all = groups.map((each) => findProblem(each) ?? (busy && 'an operation is not decided'))
    if (all.every((problem) => problem === undefined)) {
      return { leaderUs: Math.max(...groups.map(({ ledUs = 0 }) => ledUs)), recoveredUs: forUs }
    }
    for (const [at, { group, bounds, ledUs }] of groups.entries()) {
      const healing = { group: group.name, forUs, bounds, led: ledUs !== undefined, problem: all[at] }
      group.checks.healing(healing)
    }
  }
}

function boundsFor({ setup }: Simulation, group: Group): Bounds {
  const members = group.alive()
  const { tickUs, network, disk, bounds } = setup
  const most = (of: (member: Member) => number): number => Math.max(...members.map(of))
  return boundsOf({
    electionUs: tickUs * most(({ raft }) => raft.timing.electionTicks),
    heartbeatUs: tickUs * most(({ raft }) => raft.timing.heartbeatTicks),
    delay: network.delay,
    disk,
    stateBytes: most((member) => member.bytes().length),
    partBytes: bounds.snapshotPartBytes ?? SNAPSHOT_PART_BYTES,
    clientUs: WAITS_US,
  })
}

/** Leaves a joint configuration that is not left automatically, and requests one last write. */
function finish(simulation: Simulation, each: RecoveringGroup): void {
  const { group } = each
  const leader = leaderOf(group)
  if (leader === undefined) return
  const { votersOutgoing, autoLeave } = leader.raft.configuration
  if (votersOutgoing.length > 0 && !autoLeave) leader.change({ transition: 'auto', changes: [] })
  if (each.asked) return
  each.asked = true
  const { timeline, history } = simulation
  const dice = simulation.dice(`last ${group.name}`)
  const client = new Client(group, timeline, history, dice, () => simulation.nextValue())
  const ask = (): void =>
    client.ask({ kind: 'put', key: 'last', value: simulation.nextValue() }, (type) => {
      if (type === 'ok') each.answered = true
      else ask()
    })
  ask()
}

/** Returns the member that believes it leads in the newest term, if that member is a voter. */
function leaderOf(group: Group): Member | undefined {
  const [leader] = group.leaders()
  return leader !== undefined && isVoter(leader.raft.configuration, leader.id) ? leader : undefined
}

/** Returns the first reason why a group does not yet count as recovered from the faults, if there is one. */
function findProblem({ group, answered }: RecoveringGroup): string | undefined {
  const leader = leaderOf(group)
  if (leader === undefined) return 'no member leads'
  if (!answered) return 'a last write is not answered'
  const { log, configuration } = leader.raft
  const members = membersOf(configuration).map((id) => group.members.get(id))
  const isWhole = members.every((member) => member?.gone === false && member.host.up)
  if (isWhole && leader.state.level !== FEATURE_LEVEL) return `it is at level ${leader.state.level}`
  if (configuration.votersOutgoing.length > 0) return 'its configuration is joint'
  if (log.commit !== logs.lastIndex(log)) return `${leader.id} has not committed its whole log`
  for (const id of membersOf(configuration)) {
    const member = group.members.get(id)
    if (member === undefined || member.gone || !member.host.up) continue
    if (member.raft.leader !== leader.id) return `${id} follows ${member.raft.leader || 'no leader'}`
    if (member.machineIndex !== log.commit) return `${id} is at ${member.machineIndex} of ${log.commit}`
    if (member.halted !== undefined) return `${id} halted at level ${member.halted}`
    if (member.digest !== leader.digest) return `${id} has another state`
  }
  return undefined
}
