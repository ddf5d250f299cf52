/**
 * Finds a host for each of several pieces (VMs, or sets of VMs that move together), by backtracking. Sums of free
 * capacity cannot prove that the pieces fit, because a VM is not split between hosts.
 */
import type { Board } from './board.ts'
import { type Host, type Piece, ranked, SIZE_KEYS, sum, total } from './pieces.ts'
import type { Search } from './work.ts'

/**
 * Returns the hosts to try for a piece (a VM, or VMs that move together), the best first. The piece must fit each of
 * these hosts.
 */
export type Choices = (piece: Piece) => Host[]

/** The number of dead ends after which a search gives up. Ten times as many find hardly any more solutions. */
const RETREATS_MAX = 500
/**
 * The number of evaluations (the planner's unit of work) after which the search for hosts stops backtracking from dead
 * ends. Large groups of VMs make backtracking expensive, and one hopeless host must not use up the work budget of the
 * planner's current goal.
 */
const WORK_MAX = 500_000
/**
 * The most hosts that `byShape` compares. The limit saves time in a large site, where the loss of every host is
 * simulated many times.
 */
const COMPARED_MAX = 8

/**
 * Finds hosts for all pieces (VMs, or sets of VMs that move together) and leaves their moves in `board.trail`, the list
 * of tentative moves. If that fails, returns false and leaves no moves.
 */
export function* fit(board: Board, pieces: readonly Piece[], choices: Choices): Search<boolean> {
  const mark = board.trail.length
  const order = largestFirst(pieces)
  const untried: Host[][] = []
  const endAt = board.work.done + WORK_MAX
  for (let depth = 0, retreats = 0; depth >= 0 && retreats <= RETREATS_MAX;) {
    const piece = order[depth]
    if (piece === undefined) return true
    const host = (untried[depth] ??= choices(piece)).shift()
    if (host === undefined) {
      if (board.work.isSpent || board.work.done > endAt) break
      untried.pop()
      depth = retreats++ === 0 && !hasRoom(board, order.slice(depth)) ? -1 : depth - 1
      board.rewind(mark + Math.max(0, depth))
    } else {
      board.move(piece, host)
      depth++
    }
    if (board.work.isPauseDue()) yield
  }
  board.rewind(mark)
  return false
}

/**
 * Places as many pieces (VMs, or sets of VMs that move together) as fit, but never a part of a `together` group.
 * Returns the pieces that got no host.
 */
export function* fitMost(
  board: Board,
  pieces: readonly Piece[],
  ...ways: [Choices, ...Choices[]]
): Search<Piece[]> {
  for (const choices of ways) if (yield* fit(board, pieces, choices)) return []
  const stranded: Piece[] = []
  const groups = Map.groupBy(
    largestFirst(pieces),
    (piece) => piece.hard.find(({ kind }) => kind === 'together') ?? piece,
  )
  for (const some of groups.values()) if (!(yield* fit(board, some, ways[0]))) stranded.push(...some)
  return stranded
}

/**
 * Ranks first the host that would be left with the most equal shares of memory and CPUs, because free memory is useless
 * without free CPUs, and vice versa.
 */
export const byShape =
  (board: Board): Choices =>
  (piece) => {
    const able: Host[] = []
    for (const host of board.hosts) if (board.fits(piece, host) && able.push(host) === COMPARED_MAX) break
    board.work.add(8 * able.length)
    return ranked(able, (host) => lopsidedness(piece, host))
  }

export const lopsidedness = ({ size }: Piece, { cpus, limit, memoryMiB }: Host): number =>
  Math.abs((memoryMiB + size.memoryMiB) / (limit.memoryMiB || 1) - (cpus + size.cpus) / (limit.cpus || 1))

/**
 * Whether the summed free capacity of the awake hosts covers the pieces (VMs, or sets of VMs that move together). Only
 * `false` is certain.
 */
export function hasRoom(board: Board, pieces: readonly Piece[]): boolean {
  const awake = board.hostsThatAre('awake')
  const needed = total(
    pieces.filter(({ vms }) => vms.every(({ standby }) => !standby)).map(({ size }) => size),
  )
  board.work.add(board.hosts.length + pieces.length)
  return SIZE_KEYS.every(
    (key) => needed[key] <= sum(awake, (host) => Math.max(0, host.limit[key] - host[key])),
  )
}

const largestFirst = (pieces: readonly Piece[]): Piece[] =>
  pieces.toSorted(
    (a, b) => b.size.memoryMiB - a.size.memoryMiB || b.size.cpus - a.size.cpus || (a.name < b.name ? -1 : 1),
  )
