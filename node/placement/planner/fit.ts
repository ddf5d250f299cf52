/** Finds a host for each of several pieces, by backtracking. Sums of free room cannot tell that: a VM is not split between hosts. */
import type { Board } from './board.ts'
import { type Host, type Piece, ranked, SIZE_KEYS, sum, total } from './pieces.ts'
import type { Search } from './work.ts'

/** The hosts to try for a piece, the best first. It fits each of them. */
export type Choices = (piece: Piece) => Host[]

/** Dead ends before a search gives up. Ten times as many find hardly any more. */
const RETREATS_MAX = 500
/** Evaluations after which a dead end is final. Large groups make each retreat dear, and one hopeless host must not use up the goal's work. */
const WORK_MAX = 500_000
/** Hosts that `byShape` compares. The loss of every host of a large site is tried, again and again. */
const COMPARED_MAX = 8

/** Puts the moves on the trail, or none. */
export function* fit(board: Board, pieces: readonly Piece[], choices: Choices): Search<boolean> {
  const [mark, order] = [board.trail.length, largestFirst(pieces)]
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

/** As many as fit, and no part of a group that stays together. Returns the others. */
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

/** First the host that is left with equal shares of memory and CPUs, because one is of no use without the other. */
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

/** By sums, which can only tell that they do not fit. */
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
