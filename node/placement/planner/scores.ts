/**
 * Rates a host as the destination of one piece (a VM, or VMs that move together), with either a refusal or a score in
 * points.
 */
import type { Words } from '../../../protocols/wording/phrases.ts'
import { CAPACITY } from '../../state/capacity.ts'
import type { Board } from './board.ts'
import type { Choices } from './fit.ts'
import { type Host, type Piece, ranked } from './pieces.ts'
import type { Parts } from './steps.ts'
import { pointsOf, tieAgainst, tieText } from './ties.ts'

/** The points that a host gets in its placement score if none of its memory is committed. */
const EMPTY_POINTS = 100
const POINTS_PER_OVERLOAD_HOUR = 50
/** The penalty for each GiB that a move sends. A host that needs 10 GiB less data may be 10 % fuller. */
const POINTS_PER_GIB = 1
/**
 * The fixed cost of a move, in GiB. Earlier failed moves multiply a move's cost, so this fixed part makes failures
 * count for small VMs too.
 */
const FIXED_GIB = 8

export function partsOf(board: Board, piece: Piece, host: Host): Parts {
  const othersMiB =
    host.memoryMiB - piece.size.memoryMiB + (piece.host === host ? 0 : piece.sizeOn(host).memoryMiB)
  board.work.add(8)
  for (const { members } of piece.soft) board.work.add(members.length)
  return {
    memory: EMPTY_POINTS * (1 - othersMiB / Math.max(1, host.limit.memoryMiB)),
    rules: pointsOf(piece, host),
    // All of the host's overload counts, because a new VM has no load to go by.
    load: 0 - POINTS_PER_OVERLOAD_HOUR * board.loads.hours(host, piece.host === host ? undefined : piece),
    cost: 0 - POINTS_PER_GIB * board.cost(piece, host, piece.home === undefined ? 0 : FIXED_GIB),
  }
}

export const scoreOf = ({ cost, load, memory, rules }: Parts): number => memory + rules + load + cost

export const byScore =
  (board: Board): Choices =>
  (piece) =>
    ranked(board.hosts, (host) =>
      board.fits(piece, host) ? -scoreOf(partsOf(board, piece, host)) : Infinity,
    )

export function refusalOf(board: Board, piece: Piece, host: Host): Words | undefined {
  const { given, limit, state } = host
  if (state !== 'awake') return given.why ?? (state === 'closed' ? { say: 'out-of-sight' } : `is ${state}`)
  const tie = tieAgainst(piece, host)
  const byRule = piece.refusalBy(host) ?? (tie && tieText(tie, piece, host))
  if (byRule !== undefined || piece.host === host || board.fits(piece, host)) return byRule
  const load = { ...given, capacity: { ...given.capacity, driver: '', labels: {} }, committed: host }
  const demand = { ...piece.sizeOn(host), labels: {} }
  const free = Math.max(0, limit.cpus - host.cpus)
  return (
    CAPACITY.memory(load, demand) ??
    (demand.cpus > limit.cpus - host.cpus
      ? { say: 'lacks-cpus', wanted: demand.cpus, free, all: limit.cpus }
      : CAPACITY.disk(load, demand))
  )
}
