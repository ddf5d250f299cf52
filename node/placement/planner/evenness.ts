/**
 * Pursues the goal `evenness` by iterated local search: descend by the best moves and swaps; then undo or force a few
 * moves, descend again, and keep the result if it is better. A VM's cost is counted from its host in the snapshot, so
 * the plan has at most one move for each VM.
 */
import type { Board } from './board.ts'
import { Imbalance } from './imbalance.ts'
import { type Host, type Piece, ranked, sum } from './pieces.ts'
import { type Guard, spareGuard } from './spare.ts'
import { pointsOf } from './ties.ts'
import type { Search } from './work.ts'

/** The objective that a search minimises. */
type Aim = {
  /** The imbalance at which the search stops. */
  readonly target: number
  /** A fixed amount that is added to the cost of each move. */
  readonly fixedGiB: number
  /** Rates a move or swap. A change with a worth of 0 or less is not made. */
  readonly worth: (gain: number, costGiB: number) => number
  /** Rates the result of a search; lower is better. */
  readonly value: (imbalance: number, costGiB: number) => number
}

/** The smallest reduction of the hosts' imbalance that counts. Rounding errors stay below it. */
const GAIN_MIN = 1e-7
/** The fixed cost of a move, besides its bytes. Without this cost the search would move many small VMs. */
const MOVE_GIB = 6
/** Changing the destination of a VM that moves anyway is ranked as costing this share of a move. */
const REDIRECT_SHARE = 0.25
/** The number of evaluations after which no new round of the search for an even placement of VMs begins. */
const ROUNDS_WORK_MAX = 3_000_000
/**
 * The number of evaluations after which the best move found so far is taken. In a site of 16 hosts and 200 VMs, that
 * covers all moves.
 */
const CHANGE_WORK = 3_000
/** The search ends after this many rounds without a better result for each VM that may move. */
const PATIENCE = 30
/**
 * If the tolerance cannot be reached, each GiB moved must lower the imbalance by this amount divided by the number of
 * hosts.
 */
const PRICE = 0.004

/** Returns the objective of reaching a target imbalance at the lowest cost. */
const reaching = (target: number, fixedGiB: number): Aim => ({
  target,
  fixedGiB,
  worth: (gain, costGiB) => (gain - GAIN_MIN) / Math.sqrt(Math.max(costGiB, REDIRECT_SHARE * fixedGiB)),
  value: (imbalance, costGiB) => (imbalance > target ? imbalance : -1 / (1 + costGiB)),
})

const priced = (price: number, fixedGiB: number): Aim => ({
  target: -1,
  fixedGiB,
  worth: (gain, costGiB) => gain - GAIN_MIN - price * costGiB,
  value: (imbalance, costGiB) => imbalance + price * costGiB,
})

export function* even(board: Board): Search {
  const { pricePerGiB, tolerance } = board.policy
  const imbalance = new Imbalance(board.hostsThatAre('awake'))
  const before = imbalance.measure()
  if (imbalance.hosts.length < 2 || (pricePerGiB === undefined && before <= tolerance)) return
  const guard = yield* spareGuard(board)
  const search = (aim: Aim): Search => new Leveller(board, imbalance, aim, guard).run()
  if (pricePerGiB !== undefined) yield* search(priced(pricePerGiB, 0))
  // With a tolerance of 0, only the budget of moves ends the search. A high fixed cost then makes the number of moves
  // count, and their size hardly at all.
  else yield* search(reaching(tolerance, tolerance > 0 ? MOVE_GIB : 1_000))
  const isMissed = pricePerGiB === undefined && tolerance > 0 && imbalance.measure() > tolerance
  if (isMissed) {
    board.rewind()
    board.work.beginGoal()
    yield* search(priced(PRICE / imbalance.hosts.length, MOVE_GIB))
  }
  const after = imbalance.measure()
  board.accept('evenness', before - after, () => ({ code: 'uneven', before, after }), yield* board.route())
  if (isMissed && after > tolerance)
    board.unmet.push({ goal: 'evenness', reason: { code: 'still-uneven', imbalance: after, tolerance } })
}

type Change = {
  readonly piece: Piece
  readonly to: Host
  readonly back: Piece | undefined
  readonly worth: number
}

class Leveller {
  readonly #board: Board
  readonly #imbalance: Imbalance
  readonly #aim: Aim
  readonly #guard: Guard
  readonly #free: Set<Piece>
  /**
   * The pieces (VMs, or sets of VMs that move together) that may not move in this descent of the local search. They
   * were just moved at random, or their move would use up the spare capacity for a host failure.
   */
  readonly #banned = new Set<Piece>()
  #best: Change | undefined
  #now = 0

  constructor(board: Board, imbalance: Imbalance, aim: Aim, guard: Guard) {
    this.#board = board
    this.#imbalance = imbalance
    this.#aim = aim
    this.#guard = guard
    this.#free = new Set(board.pieces.filter((piece) => board.isFree(piece)))
  }

  *run(): Search {
    const board = this.#board
    const { trail, work } = board
    const free = [...this.#free]
    const end = work.done + ROUNDS_WORK_MAX
    yield* this.#descend(true)
    let least = this.#value()
    for (let idle = 0; idle < PATIENCE * free.length && work.done < end; idle++) {
      const mark = trail.length
      this.#disturb(free)
      if (work.isPauseDue()) yield
      if (trail.length === mark) continue
      yield* this.#descend()
      yield* this.#descend()
      const value = this.#value()
      if (value < least - 1e-12 && (yield* board.route()) !== undefined && (yield* this.#guard()))
        [least, idle] = [value, 0]
      else board.rewind(mark)
    }
  }

  #value(): number {
    const board = this.#board
    board.work.add(this.#free.size)
    const cost = sum([...this.#free], (piece) => board.cost(piece, piece.host as Host, this.#aim.fixedGiB))
    return this.#aim.value(this.#imbalance.measure(), cost)
  }

  #disturb(free: readonly Piece[]): void {
    const { work } = this.#board
    const away = free.filter(({ home, host }) => host !== home)
    work.add(free.length)
    for (let count = work.pick([1, 2, 3, 4]); count > 0; count--) {
      const isUndone = away.length > 0 && work.pick([true, false])
      const piece = work.pick(isUndone ? away : free)
      const to = isUndone && piece.home?.state === 'awake' ? piece.home : work.pick(this.#imbalance.hosts)
      // If the piece (a VM, or VMs that move together) does not fit, it swaps with a random piece of the destination
      // host.
      const back = this.#board.fits(piece, to) || to.pieces.length === 0 ? undefined : work.pick(to.pieces)
      if ((back && !this.#mayMove(back)) || !this.#isHarmless(piece, to, back)) continue
      if (this.#board.tryMove(piece, to, back)) this.#banned.add(piece)
    }
  }

  /**
   * Makes the best move or swap until none helps. With `keepsRoute`, a VM gets another destination only if the moves
   * then do not block each other.
   */
  *#descend(keepsRoute = false): Search {
    const board = this.#board
    const hopes = new Map<Host, number>()
    while (!board.work.isSpent) {
      const change = yield* this.#findChange(hopes)
      if (change === undefined) break
      const { back, piece, to } = change
      const mark = board.trail.length
      const isRisky = keepsRoute && (piece.host !== piece.home || back?.host !== back?.home)
      if (board.tryMove(piece, to, back) && (!isRisky || (yield* board.route())) && (yield* this.#guard()))
        continue
      board.rewind(mark)
      this.#banned.add(piece)
    }
    this.#banned.clear()
  }

  /**
   * Finds the next move or swap of VMs that evens out the hosts. It tries moves from the hosts that had the best moves
   * before, then moves from any host, and then swaps.
   */
  *#findChange(hopes: Map<Host, number>): Search<Change | undefined> {
    const { hosts } = this.#imbalance
    this.#now = this.#imbalance.measure()
    this.#board.work.add(4 * hosts.length)
    if (this.#now <= this.#aim.target) return undefined
    let best: Change | undefined
    const end = this.#board.work.done + CHANGE_WORK
    for (const host of ranked(hosts, (each) => -(hopes.get(each) ?? Number.MAX_VALUE))) {
      if (best !== undefined && hopes.has(host) && this.#board.work.done > end) break
      const found = yield* this.#bestFrom(host, hosts, false)
      hopes.set(host, found?.worth ?? 0)
      if ((found?.worth ?? 0) > (best?.worth ?? 0)) best = found
    }
    if (best !== undefined) return best
    for (const [at, host] of hosts.entries())
      best = yield* this.#bestFrom(host, hosts.slice(at + 1), true, best)
    return best
  }

  *#bestFrom(
    from: Host,
    others: readonly Host[],
    swaps: boolean,
    toBeat?: Change,
  ): Search<Change | undefined> {
    this.#best = toBeat
    for (const piece of from.pieces) {
      if (this.#mayMove(piece)) this.#scan(piece, others, swaps)
      if (this.#board.work.isPauseDue()) yield
    }
    return this.#best
  }

  #scan(piece: Piece, others: readonly Host[], swaps: boolean): void {
    for (const to of others) {
      this.#board.work.add(swaps ? to.pieces.length : 1)
      if (swaps) for (const back of to.pieces) this.#consider(piece, to, back)
      else if (to !== piece.host) this.#consider(piece, to, undefined)
    }
  }

  /** Keeps a move or swap if it is the best so far. The cheap tests come first, because this runs millions of times. */
  #consider(piece: Piece, to: Host, back: Piece | undefined): void {
    const board = this.#board
    const from = piece.host as Host
    const memoryMiB = piece.size.memoryMiB - (back?.size.memoryMiB ?? 0)
    const cpus = piece.size.cpus - (back?.size.cpus ?? 0)
    const gain = this.#now - Math.max(this.#aim.target, this.#imbalance.after(from, to, memoryMiB, cpus))
    if (gain <= 0 && to !== piece.home) return
    const cost = this.#extra(piece, to) + (back ? this.#extra(back, from) : 0)
    const worth = this.#aim.worth(gain, cost)
    if (worth <= (this.#best?.worth ?? 0)) return
    const moves = extraMoves(piece, to) + (back ? extraMoves(back, from) : 0)
    if (moves > 0 && board.moved + moves > board.policy.movesMax) return
    const isPossible =
      back === undefined ? board.fits(piece, to) : this.#maySwap(piece, back, memoryMiB, cpus)
    if (!isPossible || !this.#isHarmless(piece, to, back)) return
    this.#best = { piece, to, back, worth }
  }

  #maySwap(piece: Piece, back: Piece, memoryMiB: number, cpus: number): boolean {
    const board = this.#board
    const from = piece.host as Host
    const to = back.host as Host
    const holds = (host: Host, sign: number): boolean =>
      host.memoryMiB + sign * memoryMiB <= host.limit.memoryMiB && host.cpus + sign * cpus <= host.limit.cpus
    if (!this.#mayMove(back) || !holds(to, 1) || !holds(from, -1)) return false
    return board.fits(piece, to)
      ? board.allows(back, from)
      : board.fits(back, from) && board.allows(piece, to)
  }

  #mayMove(piece: Piece): boolean {
    return this.#free.has(piece) && !this.#banned.has(piece)
  }

  #extra(piece: Piece, to: Host): number {
    const { fixedGiB } = this.#aim
    return this.#board.cost(piece, to, fixedGiB) - this.#board.cost(piece, piece.host as Host, fixedGiB)
  }

  /** Whether a move or swap does no harm to the goals that rank above evenness. */
  #isHarmless(piece: Piece, to: Host, back?: Piece): boolean {
    const board = this.#board
    const from = piece.host as Host
    if (board.keepsFailing(piece, to) || pointsOf(piece, to) < pointsOf(piece, from)) return false
    return (
      (back === undefined || pointsOf(back, from) >= pointsOf(back, to)) &&
      board.loads.relief(piece, to, back) >= 0
    )
  }
}

const extraMoves = ({ home, host, vms }: Piece, to: Host): number =>
  vms.length * (Number(host === home) - Number(to === home))
