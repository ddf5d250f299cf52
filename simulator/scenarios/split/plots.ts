/**
 * Plans the network cut of the `split` scenario: either at random, or aimed at a situation that random runs rarely
 * reach.
 */
import { poll, type Routine } from '../../../node/base/routine.ts'
import { siteGroupOf } from '../../../node/state/genesis.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import type { SimHost } from '../../host.ts'
import { specNamed } from '../../operators.ts'
import { byHand, type Intervention, pickIntervention } from './interventions.ts'
import { awaitMove, type Move, MOVE_WAIT_MS, PHASES } from './moves.ts'
import type { Stage } from './stage.ts'

type Plot = {
  /** The move that the cut interrupts. */
  readonly move: Move | undefined
  /** The hosts to cut off. */
  readonly apart: readonly SimHost[]
  /** The chance that operators on the source's side of the network cut cancel the move. */
  readonly cancelled: number
  readonly intervention: Intervention | undefined
}

/**
 * The plots (plans for the network cut) that aim at a rare situation. A seed runs a plot if `seed % every` equals
 * `first`.
 */
const AIMED = [
  { every: 8, first: 1, plot: withdrawnOffer },
  { every: 16, first: 2, plot: forcedCancel },
]
/** The name of the VM that an aimed plot moves. The random commands do not know it, so it keeps running. */
const AIMED_VM = 'aimed'
/**
 * The delay before the move is cancelled by force. By then the recovered peer is up, and the network partition has not
 * healed.
 */
const FORCE_MS = 3_500
/**
 * The time that an aimed move's destination needs to make the disks. It ends after the cut, and before a leader that is
 * cut off has stepped down.
 */
const PREPARE_MS = 100

export const aimedPlotOf = (seed: number): ((offered: Offered) => Plot) | undefined =>
  AIMED.find(({ every, first }) => seed % every === first)?.plot

/** Waits for the moment of the cut, and returns its plan. A seed whose aimed move does not begin gets a random plan. */
export function* awaitPlot(stage: Stage): Routine<Plot> {
  const { cluster, dice, moment } = stage
  const aimed = aimedPlotOf(cluster.world.seed)
  const offered = aimed && (yield* offerRunningVm(stage))
  stage.isPaused = false
  if (aimed !== undefined && offered !== undefined) {
    moment('apart while a running VM is offered')
    return aimed(offered)
  }
  const move = yield* awaitMove(cluster, dice.pick(PHASES))
  return { move, apart: chooseSide(stage, move), cancelled: 0.7, intervention: pickIntervention(dice) }
}

/** A move inside a site whose destination has the source's offer, and the leader of that site, which is a third host. */
type Offered = { readonly move: Move; readonly leader: SimHost }

function* offerRunningVm({ cluster, dice }: Stage): Routine<Offered | undefined> {
  const hosts = dice.shuffle(cluster.hostsOf(cluster.hosts[0]?.terms.site ?? ''))
  const leader = hosts.find(({ node }) => node?.context.agreement.site.role === 'leader')
  // The destination has no vote if possible, so that the other hosts are a majority without it and the leader.
  const [destination, source] = hosts
    .filter((host) => host !== leader)
    .toSorted((a, b) => Number(isVoter(a)) - Number(isVoter(b)))
  if (leader === undefined || destination === undefined || source === undefined) return undefined

  source.disks.shelf.prepareMs = 0
  destination.disks.shelf.prepareMs = PREPARE_MS
  cluster.ask(source, 'vm.create', { spec: specNamed(AIMED_VM), start: true, host: source.terms.name })
  const vm = yield* poll(MOVE_WAIT_MS, () => aimedVmOn(source))
  cluster.ask(source, 'vm.move', { name: AIMED_VM, to: destination.terms.name, mode: 'cold' })
  const move = vm === undefined ? undefined : yield* awaitMove(cluster, 'preparing', vm)
  return move && { move, leader }
}

function isVoter({ node }: SimHost): boolean {
  const site = node?.context.agreement.site
  return site !== undefined && votersOf(site.status().configuration).includes(site.member)
}

/** Returns the id of the aimed VM if its guest runs on this host. */
const aimedVmOn = ({ hypervisor, node }: SimHost): string | undefined =>
  hypervisor.runningGuests().find(({ vm }) => node?.context.agreement.site.state.vms[vm]?.name === AIMED_VM)
    ?.vm

function recoverSite(host: SimHost): void {
  byHand(host, (up) => host.recover(siteGroupOf({ siteName: host.terms.site }), up))
}

/**
 * Cuts off a move's destination with the site's leader, while the source withdraws its offer of the VM. The former leader
 * then recovers the site's group. Its log still has the move as intended, and the destination's take of the VM as an
 * entry that was never committed.
 */
function withdrawnOffer({ leader, move }: Offered): Plot {
  return {
    move,
    apart: [leader, move.destination],
    cancelled: 1,
    intervention({ moment }, { apart }) {
      if (!apart.includes(leader)) return
      recoverSite(leader)
      moment('recovered beside a living side')
    },
  }
}

/**
 * Cuts off a move's source while its offer of the VM is open. The source recovers its site's group, and cancels the move
 * by force. No log on the source's side shows whether the destination has become the VM's owner.
 */
function forcedCancel({ move }: Offered): Plot {
  const { m, source } = move
  return {
    move,
    apart: [source],
    cancelled: 0,
    intervention({ cluster }) {
      recoverSite(source)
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
