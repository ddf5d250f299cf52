/**
 * Pursues the goals `load` and `preferences`: makes the most profitable move or swap, until none gains more than it
 * costs.
 */
import type { Board } from './board.ts'
import { NOISE_HOURS } from './loads.ts'
import { type Host, type Piece, ranked } from './pieces.ts'
import { type Guard, spareGuard } from './spare.ts'
import { pointsOf } from './ties.ts'
import type { Search } from './work.ts'

/** A candidate move, or a swap with `back`. `profit` is the gain less the cost. */
type Offer = {
  readonly piece: Piece
  readonly to: Host
  readonly back?: Piece
  readonly gain: number
  readonly profit: number
}

/** Swaps are tried only with the VMs of this many hosts, the least loaded first. */
const SWAP_HOSTS_MAX = 8
/** The fixed cost of a move, besides its bytes. */
const FIXED_GIB = 4
/**
 * The hours of host overload that the smallest move must save. The required saving grows only with the square root of
 * the move's cost, or large disks would never move.
 */
const MOVE_HOURS = 3.5
/** The additional hours of overload that a move must save to justify waking a host. */
const WAKE_HOURS = 3
/** The cost of a move in placement score points per GiB. A preference of weight 50 is worth a move of up to 500 GiB. */
const POINTS_PER_GIB = 0.1
/**
 * Converts the points of soft rules into hours of overload, so that soft rules decide between two moves that help
 * equally.
 */
const HOURS_PER_POINT = 0.002

export function* relieve(board: Board): Search {
  const { loads, policy } = board
  const isAbove = (host: Host, share: number): boolean => loads.strain(host, 'lasting').percent > 100 * share
  for (const host of ranked(measured(board), (each) => -loads.hours(each))) {
    while (yield* relieveOnce(board, host, measured(board), 0));
    if (!isAbove(host, policy.wakeAbove)) continue
    for (const spare of ranked(board.hostsThatAre('asleep'), ({ limit }) => -limit.cpus).slice(
      0,
      SWAP_HOSTS_MAX,
    )) {
      const reason = loads.strain(host, 'lasting')
      spare.state = 'awake'
      if (yield* relieveOnce(board, host, [spare], WAKE_HOURS)) {
        board.whys.set(spare, { goal: 'load', reason, gain: 0 })
        while (yield* relieveOnce(board, host, [spare], 0));
        break
      }
      spare.state = 'asleep'
    }
  }
}

/** Reports the hosts whose sustained load stays above `noticeAbove` even after the plan's steps. */
export function reportLoad(board: Board): void {
  for (const host of measured(board)) {
    const reason = board.loads.strain(host, 'lasting')
    if (reason.percent > 100 * board.policy.noticeAbove)
      board.unmet.push({ goal: 'load', host: host.given.id, reason })
  }
}

const measured = ({ hosts }: Board): Host[] =>
  hosts.filter(({ given, state }) => state === 'awake' && (!given.isUnmeasured || given.state === 'asleep'))

function* relieveOnce(board: Board, from: Host, hosts: readonly Host[], profitMin: number): Search<boolean> {
  const { loads, work } = board
  const least = MOVE_HOURS
  if (work.isSpent || loads.hours(from) <= least + profitMin) return false
  const price = (piece: Piece, to: Host): number =>
    MOVE_HOURS * Math.sqrt(board.cost(piece, to, FIXED_GIB) / FIXED_GIB) +
    Math.max(
      -least / 2,
      Math.min(least / 2, HOURS_PER_POINT * (pointsOf(piece, piece.host as Host) - pointsOf(piece, to))),
    )
  const isFree = (piece: Piece): boolean => board.isFree(piece) && board.whys.get(piece)?.goal !== 'load'
  const others = ranked(hosts, (to) => (to === from ? Infinity : loads.strain(to, 'peak').percent))
  const offers: Offer[] = []
  for (const piece of from.pieces.filter(isFree)) {
    const freed = loads.harm(piece, from)
    for (const [rank, to] of freed > least / 2 ? others.entries() : []) {
      const cost = price(piece, to)
      if (freed - cost <= profitMin || piece.refusalBy(to) !== undefined) continue
      const alone = board.fits(piece, to) ? loads.relief(piece, to) : 0
      if (alone - cost > profitMin) offers.push({ piece, to, gain: alone, profit: alone - cost })
      const most = freed + loads.hours(to) - Math.max(alone, cost)
      for (const back of rank < SWAP_HOSTS_MAX && most > least ? to.pieces.filter(isFree) : []) {
        const gain = loads.relief(piece, to, back)
        const profit = gain - cost - price(back, from)
        if (profit > profitMin) offers.push({ piece, to, back, gain, profit })
      }
      if (work.isPauseDue()) yield
    }
  }
  const now = loads.strain(from, 'lasting')
  const reason = now.percent > 100 * board.policy.moveAbove ? now : loads.strain(from, 'peak')
  const taken = yield* takeBest(board, offers)
  if (taken !== undefined)
    board.accept('load', taken.gain, ({ piece }) =>
      piece === taken.piece ? reason : { code: 'room-for', vm: taken.piece.name },
    )
  return taken !== undefined
}

export function* followPreferences(board: Board): Search {
  const { loads, work } = board
  const choosy = board.pieces.filter(
    ({ soft, vms }) => soft.length > 0 || vms.some(({ scores }) => scores?.size),
  )
  const hosts = board.hostsThatAre('awake')
  for (let moves = -1; moves !== board.path.length;) {
    moves = board.path.length
    for (const piece of ranked(choosy, ({ size }) => size.memoryMiB)) {
      if (!board.isFree(piece) || work.isSpent) continue
      const here = pointsOf(piece, piece.host as Host)
      const offers = hosts.flatMap((to) => {
        const gain = pointsOf(piece, to) - here
        const profit = gain - POINTS_PER_GIB * board.cost(piece, to, FIXED_GIB)
        return profit > 0 && board.fits(piece, to) && loads.harm(piece, to) < NOISE_HOURS
          ? [{ piece, to, gain, profit }]
          : []
      })
      const taken = yield* takeBest(board, offers)
      if (taken !== undefined)
        board.accept('preferences', taken.gain, () => ({ code: 'preferred', host: taken.to.given.name }))
      work.add(hosts.length * (4 + piece.soft.reduce((all, { members }) => all + members.length, 0)))
      if (work.isPauseDue()) yield
    }
  }
}

/**
 * Makes the most profitable of the offered moves and swaps that is possible, and leaves it as a tentative move in the
 * planner's working placement (the board). Among offers that differ only by noise, the first wins.
 */
function* takeBest(board: Board, offers: readonly Offer[]): Search<Offer | undefined> {
  let guard: Guard | undefined
  for (const offer of ranked(offers, ({ profit }) => -Math.round(profit / NOISE_HOURS))) {
    guard ??= yield* spareGuard(board)
    if (board.tryMove(offer.piece, offer.to, offer.back) && (yield* guard())) return offer
    board.rewind()
    if (board.work.isSpent) break
    if (board.work.isPauseDue()) yield
  }
  return undefined
}
