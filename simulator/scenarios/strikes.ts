/**
 * Faults strike the leader of a group again and again, mostly while it has writes or moves in progress. It is killed,
 * loses power, alone or with the other voters, or is cut off from them while all other peers still see it. Another
 * voter takes over, and the old leader returns to a newer term.
 */
import { until } from '../../protocols/tasks.ts'
import type { Cluster, GroupName } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import type { Operators } from '../operators.ts'

type Terms = {
  readonly fromMs: number
  /** No faults after this time. */
  readonly untilMs: number
}

/** How long a voter is away, ms: longer than an election, and short enough that it is back before the next strike. */
const AWAY_MS = { least: 1_500, range: 2_500 }
const EVERY_MS = { least: 2_500, range: 2_500 }
/** How long a strike waits for a move in progress. */
const WAIT_MS = 1_000
const POLL_MS = 10

type Struck = { readonly leader: SimHost; readonly voters: readonly SimHost[] }
type Strike = (cluster: Cluster, struck: Struck, awayMs: number) => void

/** By the name of their moments. */
const STRIKES = {
  'leader killed'({ world }, { leader }, awayMs) {
    leader.kill()
    world.after(awayMs, () => leader.start())
  },
  'leader without power'({ world }, { leader }, awayMs) {
    leader.cutPower()
    world.after(awayMs, () => leader.start())
  },
  // As when a fuse or a whole region fails: only what is on disks survives.
  'all voters without power at once'({ world }, { voters }, awayMs) {
    for (const host of voters) host.cutPower()
    for (const host of voters) world.after(awayMs, () => host.start())
  },
  'leader cut off from the voters'({ world, network }, { leader, voters }, awayMs) {
    const others = voters.filter((each) => each !== leader)
    for (const { terms } of others) network.cut(leader.terms.id, terms.id)
    world.after(awayMs, () => {
      for (const { terms } of others) network.healPair(leader.terms.id, terms.id)
    })
  },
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

/** VMs that are created in the voters' site meanwhile, and VMs that are deleted. */
const VMS = 4
const DELETED = 3

export function strikeLeaders(
  cluster: Cluster,
  operators: Operators,
  moment: (name: string) => void,
  { fromMs, untilMs }: Terms,
): void {
  const { world } = cluster
  const dice = world.random('strikes')
  const site = cluster.founders[0]?.terms.site ?? ''
  moment('founded by three')

  const last = untilMs - WAIT_MS - AWAY_MS.least - AWAY_MS.range
  for (let at = fromMs; at < last; at += EVERY_MS.least + dice.below(EVERY_MS.range)) {
    const group: GroupName = dice.chance(0.5) ? 'mesh' : 'site'
    const awayMs = AWAY_MS.least + dice.below(AWAY_MS.range)
    world.after(at, () => {
      if (group === 'mesh')
        return whenBusy(
          () => handOvers() > 0,
          () => strike(group, awayMs),
        )
      // The request is then on its way to the leader, in its log, or on its way to the other voters.
      operators.toggleVm(site)
      world.after(dice.below(60), () => {
        if (strike(group, awayMs)) moment('leader struck while VMs are created and changed')
      })
    })
  }
  for (let n = 0; n < VMS; n++)
    world.after(fromMs + dice.below(last - fromMs), () => operators.createVm(`voters-${n}`, site))
  // Also VMs that move now: a move in progress must not bring a deleted VM back.
  for (let n = 0; n < DELETED; n++)
    world.after(fromMs + dice.below(last - fromMs), () =>
      operators.deleteVm(`vm-${n}`, () => moment('VM deleted meanwhile')),
    )

  const handOvers = (): number => {
    const moves = cluster.leader('mesh')?.node?.context.agreement.mesh.state.moves ?? {}
    return Object.values(moves).filter(({ state }) => state === 'intended').length
  }

  const whenBusy = (busy: () => boolean, run: () => boolean): void => {
    const act = (found: boolean): void => {
      if (run() && found) moment('leader struck with a hand-over in the log')
    }
    until(world.clock(), WAIT_MS, busy, act, POLL_MS)
  }

  /** @returns False when there is no leader, because the last strike is not over. */
  const strike = (group: GroupName, awayMs: number): boolean => {
    const leader = cluster.leader(group)
    if (leader === undefined) return false
    const name = dice.pick(STRIKE_NAMES)
    moment(name)
    STRIKES[name](cluster, { leader, voters: cluster.voters(group, leader) }, awayMs)
    world.after(awayMs, () => {
      const next = cluster.leader(group)
      if (next !== undefined && next !== leader) moment(`another voter leads the ${group}`)
    })
    return true
  }
}
