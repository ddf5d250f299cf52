/**
 * Checks the spare capacity for a host failure: whether each host's VMs would fit on the other hosts under the hard
 * rules. It also finds the steps that make them fit.
 */
import type { Board } from './board.ts'
import { byShape, fit, fitMost, hasRoom } from './fit.ts'
import { type Host, type Piece, ranked, sum, total } from './pieces.ts'
import type { Loss } from './steps.ts'
import type { Search } from './work.ts'

/** The most moves that are combined to free capacity for the loss of one host. */
const MOVES_MAX = 4

export function* lossOf(board: Board, host: Host): Search<Loss> {
  const mark = board.trail.length
  const { state } = host
  const shaped = byShape(board)
  const standbyFirst = (piece: Piece): Host[] => {
    const id = piece.vms[0]?.standby?.host
    const standby = id === undefined ? undefined : board.hosts.find(({ given }) => given.id === id)
    return standby && board.fits(piece, standby) ? [...new Set([standby, ...shaped(piece)])] : shaped(piece)
  }
  host.state = 'lost'
  const stranded = yield* fitMost(board, protectedOn(host), standbyFirst)
  const placed = new Map<string, string>()
  for (const { piece, to } of board.trail.slice(mark))
    for (const { id } of piece.vms) placed.set(id, to.given.id)
  board.rewind(mark)
  host.state = state
  const vms = stranded.flatMap((piece) => piece.vms)
  return {
    host: host.given.id,
    placed,
    stranded: vms.map(({ id }) => id),
    missing: total(vms.map(({ size }) => size)),
  }
}

const protectedOn = ({ pieces }: Host): Piece[] =>
  pieces.filter(({ vms }) => vms.some(({ needsNoSpare }) => !needsNoSpare))

/**
 * Returns the memory in MiB of the VMs that would find no host, added up over the loss of each host. It stops counting
 * above `enough`.
 */
function* shortfall(board: Board, enough = Infinity): Search<number> {
  let missingMiB = 0
  for (const host of board.hostsThatAre('awake'))
    if (missingMiB <= enough) missingMiB += (yield* lossOf(board, host)).missing.memoryMiB
  return missingMiB
}

/**
 * Tells whether the moves being tried leave as much spare capacity for a host failure as there was when the guard was
 * made.
 */
export type Guard = () => Search<boolean>

export function* spareGuard(board: Board): Search<Guard> {
  const before = board.policy.keepsSpare ? yield* shortfall(board) : Infinity
  return function* () {
    return before === Infinity || (yield* shortfall(board, before)) <= before
  }
}

/** Pursues the goal `spare`: moves VMs or wakes hosts until the site can lose any one host. */
export function* makeSpare(board: Board): Search {
  const short: Host[] = []
  for (const host of board.hostsThatAre('awake')) {
    const { stranded } = yield* lossOf(board, host)
    if (stranded.length === 0) continue
    const reason = { code: 'spare', host: host.given.name } as const
    if (yield* shuffle(board, host)) board.accept('spare', stranded.length, () => reason)
    else yield* wakeFor(board, host, stranded.length)
    short.push(host)
  }
  for (const { given } of yield* stillShort(board, short))
    board.unmet.push({ goal: 'spare', host: given.id, reason: { code: 'no-spare', host: given.name } })
}

function* stillShort(board: Board, hosts: readonly Host[]): Search<Host[]> {
  const short: Host[] = []
  for (const host of hosts) if ((yield* lossOf(board, host)).stranded.length > 0) short.push(host)
  return short
}

/**
 * Frees capacity on one other host by moving its smallest pieces (VMs, or sets of VMs that move together) away. These
 * tentative moves are kept only if all VMs of `lost` then fit on other hosts.
 */
function* shuffle(board: Board, lost: Host): Search<boolean> {
  lost.state = 'lost'
  const isPossible = hasRoom(board, protectedOn(lost))
  lost.state = 'awake'
  if (!isPossible || board.work.isSpent) return false
  const before = yield* shortfall(board)
  const others = board.hostsThatAre('awake').filter((host) => host !== lost)
  for (const host of ranked(others, ({ limit, memoryMiB }) => memoryMiB - limit.memoryMiB)) {
    const free = ranked(
      host.pieces.filter((piece) => board.isFree(piece)),
      ({ size }) => size.memoryMiB,
    )
    // Try to move each piece (a VM, or VMs that move together) alone, and then runs of pieces that are adjacent in
    // size.
    for (let count = 1; count <= MOVES_MAX; count++)
      for (let first = 0; first + count <= free.length && !board.work.isSpent; first++) {
        const choices = (piece: Piece): Host[] =>
          byShape(board)(piece).filter((to) => !board.keepsFailing(piece, to))
        const elsewhere = (piece: Piece): Host[] => ranked(choices(piece), (to) => Number(to === lost))
        if (!(yield* fit(board, free.slice(first, first + count), elsewhere))) continue
        const isMended =
          board.moved <= board.policy.movesMax && (yield* stillShort(board, [lost])).length === 0
        if (isMended && (yield* shortfall(board, before)) < before) return true
        board.rewind()
      }
  }
  return false
}

function* wakeFor(board: Board, lost: Host, stranded: number): Search {
  let left = stranded
  for (const host of ranked(board.hostsThatAre('asleep'), ({ limit }) => -limit.memoryMiB)) {
    if (left === 0) return
    host.state = 'awake'
    const gain = left - (yield* lossOf(board, lost)).stranded.length
    if (gain > 0)
      board.whys.set(host, { goal: 'spare', gain, reason: { code: 'spare', host: lost.given.name } })
    else host.state = 'asleep'
    left -= Math.max(0, gain)
  }
}

/**
 * Whether the summed capacity of the awake hosts would suffice without the largest host. This quick test saves searches
 * that cannot succeed.
 */
export function couldSpare(board: Board): boolean {
  const awake = board.hostsThatAre('awake')
  const needed = total(
    board.hosts.flatMap((host) => (host.state === 'closed' ? [] : protectedOn(host))).map(({ size }) => size),
  )
  board.work.add(board.pieces.length)
  return (['cpus', 'memoryMiB'] as const).every(
    (key) =>
      needed[key] <=
      sum(awake, ({ limit }) => limit[key]) - Math.max(...awake.map(({ limit }) => limit[key])),
  )
}
