/**
 * Plans the network cut of the `split` scenario: either at random, or aimed at a situation that random runs rarely
 * reach.
 */
import { siteGroupOf } from '../../../node/state/genesis.ts'
import type { SimHost } from '../../host.ts'
import { byHand, grantsOf, type Intervention, pickIntervention } from './interventions.ts'
import { type Move, type Phase, PHASES } from './moves.ts'
import type { Stage } from './stage.ts'

type Plot = {
  /** The network is cut when a move is in this phase. */
  readonly phase: Phase
  /** Returns the hosts to cut off. */
  side(move: Move | undefined): SimHost[]
  /** The chance that operators on the source's side of the network cut cancel the move. */
  readonly cancelled: number
  intervention(): Intervention | undefined
}

/**
 * The plots (plans for the network cut) that aim at a rare situation. A seed runs a plot if `seed % every` equals
 * `first`.
 */
const AIMED = [
  { every: 8, first: 5, plot: withdrawnOffer },
  { every: 16, first: 11, plot: forcedCancel },
]
/**
 * The delay before the move is cancelled by force. By then the recovered peer is up, and the network partition has not
 * healed.
 */
const FORCE_MS = 3_500
/**
 * The time that a move's destination needs to make the disks. It must still be busy when the Raft group is recovered,
 * up to 9.5 s after the network is cut.
 */
const PREPARE_MS = 11_000

export const plotOf = (stage: Stage): Plot =>
  (AIMED.find(({ every, first }) => stage.cluster.world.seed % every === first)?.plot ?? byChance)(stage)

const byChance = (stage: Stage): Plot => ({
  phase: stage.dice.pick(PHASES),
  side: (move) => chooseSide(stage, move),
  cancelled: 0.7,
  intervention: () => pickIntervention(stage.dice),
})

/**
 * Returns a plan for a network cut in which a move's destination holds an offer of the VM that the source withdraws. A
 * host that was cut off with the destination then recovers their site's group, whose log still has the move as
 * intended.
 */
function withdrawnOffer({ cluster, dice, moment }: Stage): Plot {
  const [founder] = cluster.hosts
  const hosts = dice.shuffle(cluster.hostsOf(founder?.terms.site ?? ''))
  const source = hosts.find((host) => grantsOf(host).size > 0)
  const destination = hosts.find((host) => host !== source)
  if (source !== undefined && destination !== undefined) {
    destination.disks.shelf.prepareMs = PREPARE_MS
    for (const name of grantsOf(source))
      cluster.ask(source, 'vm.move', { name, to: destination.terms.name, mode: 'cold' })
  }
  return {
    phase: 'preparing',
    side(move) {
      const others = hosts.filter((host) => host !== move?.source && host !== move?.destination)
      return [...others.slice(0, 1), ...(move === undefined ? [] : [move.destination])]
    },
    cancelled: 1,
    intervention:
      () =>
      (_, { apart: [host] }) => {
        if (host === undefined) return
        byHand(host, (up) => host.recover(siteGroupOf({ siteName: host.terms.site }), up))
        moment('recovered beside a living side')
      },
  }
}

/**
 * Returns a plan for a network cut in which a move's source is cut off while its offer of the VM is open, recovers its
 * site's group, and cancels the move by force. No log on the source's side shows whether the destination has become the
 * VM's owner.
 */
function forcedCancel(stage: Stage): Plot {
  const { cluster } = stage
  return {
    ...withdrawnOffer(stage),
    side: (move) => (move === undefined ? [] : [move.source]),
    cancelled: 0,
    intervention:
      () =>
      (_, { move }) => {
        if (move === undefined) return
        const { m, source } = move
        byHand(source, (up) => source.recover(siteGroupOf({ siteName: source.terms.site }), up))
        cluster.world.after(FORCE_MS, () => cluster.ask(source, 'job.cancel', { name: m, force: true }))
      },
  }
}

/**
 * Returns the hosts to cut off: mostly the move's destination with some other hosts, otherwise a whole site or random
 * hosts.
 */
function chooseSide({ cluster, dice }: Stage, move: Move | undefined): SimHost[] {
  const { hosts } = cluster
  if (move !== undefined && dice.chance(0.75)) {
    const { source, destination } = move
    const sameSite = cluster.hostsOf(destination.terms.site)
    const others = dice.shuffle(dice.chance(0.7) ? sameSite : hosts)
    const more = others.filter((host) => host !== source && host !== destination)
    return [destination, ...more.slice(0, dice.below(3))]
  }
  const one = dice.pick(hosts)
  if (dice.chance(0.5)) return cluster.hostsOf(one.terms.site)
  return dice.shuffle(hosts).slice(0, 1 + dice.below(hosts.length - 1))
}
