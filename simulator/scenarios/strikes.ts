/**
 * Faults strike the leader of a group again and again, mostly while it has writes or moves in progress. It is killed,
 * loses power, alone or with the other voters, or is cut off from them while all other peers still see it. Another
 * voter takes over, and the old leader returns to a newer term.
 */
import { poll, type Routine, sleep } from '../../node/base/routine.ts'
import type { Cluster, GroupName } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import type { Operators } from '../operators.ts'
import { cutPower, kill } from './faults.ts'

type FaultWindow = {
  readonly fromMs: number
  /** The time after which there are no faults. */
  readonly untilMs: number
}

/**
 * How long a voter is away after a fault has hit it: longer than an election, and short enough that it is back before
 * the next fault.
 */
const AWAY_MS = { least: 1_500, range: 2_500 }
const EVERY_MS = { least: 2_500, range: 2_500 }
/** How long a fault of the leader is delayed, so that it hits a move in progress. */
const WAIT_MS = 1_000
const POLL_MS = 10

type Struck = { readonly cluster: Cluster; readonly leader: SimHost; readonly voters: readonly SimHost[] }
/** A function that causes a fault, and returns the functions that repair it. */
type Strike = (struck: Struck) => (() => void)[]

/**
 * The faults that strike a leader, keyed by the name of the coverage counter (moment) that the scenario records for
 * each.
 */
const STRIKES = {
  'leader killed': ({ leader }) => [kill(leader)],
  'leader without power': ({ leader }) => [cutPower(leader)],
  // This models a blown fuse or a regional outage: only data on disk survives.
  'all voters without power at once': ({ voters }) => voters.map(cutPower),
  'leader cut off from the voters': ({ cluster, leader, voters }) => [cluster.cutOff(leader, voters)],
} satisfies Record<string, Strike>
const STRIKE_NAMES = Object.keys(STRIKES) as (keyof typeof STRIKES)[]

export const STRIKE_MOMENTS: readonly string[] = [
  'founded by three',
  ...STRIKE_NAMES,
  'leader struck with a hand-over in the log',
  'leader struck while VMs are created and changed',
  'VM deleted meanwhile',
  'another voter leads the mesh',
  'another voter leads the site',
]

/** The numbers of VMs that are created in the voters' site, and that are deleted, while faults strike the Raft leaders. */
const VMS = 4
const DELETED = 3

export function strikeLeaders(
  cluster: Cluster,
  operators: Operators,
  moment: (name: string) => void,
  { fromMs, untilMs }: FaultWindow,
): void {
  const { world } = cluster
  const dice = world.random('strikes')
  const site = cluster.founders[0]?.terms.site ?? ''
  moment('founded by three')

  const last = untilMs - WAIT_MS - AWAY_MS.least - AWAY_MS.range
  for (let at = fromMs; at < last; at += dice.within(EVERY_MS)) {
    const group: GroupName = dice.chance(0.5) ? 'mesh' : 'site'
    const awayMs = dice.within(AWAY_MS)
    world.after(at, () => cluster.run(strikeWhenBusy(group, awayMs)))
  }
  for (let n = 0; n < VMS; n++)
    world.after(fromMs + dice.below(last - fromMs), () => operators.createVm(`voters-${n}`, site))
  // VMs are deleted even while they move, because a move in progress must not bring a deleted VM back.
  for (let n = 0; n < DELETED; n++)
    world.after(fromMs + dice.below(last - fromMs), () =>
      operators.deleteVm(`vm-${n}`, () => moment('VM deleted meanwhile')),
    )

  const handOvers = (): number => {
    const moves = cluster.leader('mesh')?.node?.context.agreement.mesh.state.moves ?? {}
    return Object.values(moves).filter(({ state }) => state === 'intended').length
  }

  function* strikeWhenBusy(group: GroupName, awayMs: number): Routine {
    if (group === 'mesh') {
      const isBusy = yield* poll(WAIT_MS, () => handOvers() > 0, POLL_MS)
      if (strike(group, awayMs) && isBusy) moment('leader struck with a hand-over in the log')
      return
    }
    // The fault strikes the leader just after this request, so it finds the request on its way to the leader, in the
    // leader's log, or on its way to the other voters.
    operators.toggleVm(site)
    yield* sleep(dice.below(60))
    if (strike(group, awayMs)) moment('leader struck while VMs are created and changed')
  }

  /**
   * Strikes the group's leader with a random fault. Returns false if there is no leader because the previous strike is
   * not over.
   */
  const strike = (group: GroupName, awayMs: number): boolean => {
    const leader = cluster.leader(group)
    if (leader === undefined) return false
    const name = dice.pick(STRIKE_NAMES)
    moment(name)
    const repairs = STRIKES[name]({ cluster, leader, voters: cluster.voters(group, leader) })
    for (const repair of repairs) world.after(awayMs, repair)
    world.after(awayMs, () => {
      const next = cluster.leader(group)
      if (next !== undefined && next !== leader) moment(`another voter leads the ${group}`)
    })
    return true
  }
}
