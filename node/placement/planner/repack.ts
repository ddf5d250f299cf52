/**
 * Fits pieces (VMs, or sets of VMs that move together) onto hosts whose free capacity is enough in sum, but fragmented.
 * It overfills the hosts, and then moves and swaps until nothing overflows. An overflow that stays weighs more with
 * each round, which leads out of dead ends (Morris, "The breakout method", 1993).
 */
import type { Board } from './board.ts'
import { type Host, NO_SIZE, type Piece, ranked, SIZE_KEYS } from './pieces.ts'
import type { Size } from './snapshot.ts'
import type { Search } from './work.ts'

/** The most evaluations (the planner's unit of work) for one attempt to repack the hosts. */
const WORK_MAX = 400_000
/**
 * The least penalty for overfilling a host by any amount, as a share of a host. MOVE_SHARE is the penalty for taking a
 * piece (a VM, or VMs that move together) from its original host.
 */
const OVERFLOW_MIN = 0.02
const MOVE_SHARE = 0.02

/**
 * Repacks the awake hosts to fit the pieces (VMs, or sets of VMs that move together), and records the moves in `board`
 * as tentative moves. The moves do not fit in that order, so the caller must find an order with `board.route()`.
 */
export function* repack(
  board: Board,
  pieces: readonly Piece[],
  accepts: (piece: Piece, to: Host) => boolean,
): Search<boolean> {
  const { work } = board
  const bins = board.hostsThatAre('awake').map((host) => new Bin(host))
  const may = (piece: Piece, to: Host): boolean => board.allows(piece, to) && accepts(piece, to)
  for (const piece of pieces) {
    const [bin] = ranked(bins, (each) =>
      may(piece, each.host) ? each.overflow(piece.size) - each.overflow() : Infinity,
    )
    if (bin === undefined) return false
    board.move(piece, bin.host)
    if (work.isPauseDue()) yield
  }
  for (const end = work.done + WORK_MAX; work.done < end; work.add(bins.length)) {
    const full = bins.filter((bin) => bin.overflow() > 0)
    if (full.length === 0) return true
    const from = work.pick(full)
    let best: { gain: number; piece?: Piece; to?: Host; back?: Piece | undefined } = { gain: 1e-9 }
    for (const piece of from.host.pieces.filter((each) => board.isFree(each))) {
      for (const bin of bins.filter(({ host }) => may(piece, host))) {
        const before = from.overflow() + bin.overflow() - unrest(piece, bin.host)
        for (const back of [undefined, ...bin.host.pieces]) {
          const after = from.overflow(back?.size, piece.size) + bin.overflow(piece.size, back?.size)
          const gain = before - after - (back ? unrest(back, from.host) : 0)
          if (gain > best.gain && (!back || (board.isFree(back) && may(back, from.host))))
            best = { gain, piece, to: bin.host, back }
        }
        work.add(1 + bin.host.pieces.length)
      }
      if (work.isPauseDue()) yield
    }
    if (best.piece && best.to) board.move(best.piece, best.to)
    else from.insist()
    if (best.back) board.move(best.back, from.host)
  }
  return false
}

const unrest = ({ home, host }: Piece, to: Host): number =>
  MOVE_SHARE * (Number(host === home) - Number(to === home))

class Bin {
  readonly host: Host
  readonly #weights = { cpus: 1, memoryMiB: 1, diskBytes: 1 }

  constructor(host: Host) {
    this.host = host
  }

  overflow(plus: Size = NO_SIZE, minus: Size = NO_SIZE): number {
    const { cpus, diskBytes, limit, memoryMiB } = this.host
    const weights = this.#weights
    return (
      weights.cpus * above(cpus + plus.cpus - minus.cpus, limit.cpus) +
      weights.memoryMiB * above(memoryMiB + plus.memoryMiB - minus.memoryMiB, limit.memoryMiB) +
      weights.diskBytes * above(diskBytes + plus.diskBytes - minus.diskBytes, limit.diskBytes)
    )
  }

  insist(): void {
    for (const key of SIZE_KEYS) if (this.host[key] > this.host.limit[key]) this.#weights[key] += 0.5
  }
}

const above = (used: number, limit: number): number =>
  used > limit ? OVERFLOW_MIN + (used - limit) / (limit || 1) : 0
