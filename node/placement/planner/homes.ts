/**
 * Pursues the goals `hosts` and `rules`: finds a host for each piece (a VM, or VMs that move together) that has none,
 * or may not stay on its host. A host is woken only if that helps.
 */
import { spelled } from '../../../protocols/wording/phrases.ts'
import type { Board } from './board.ts'
import { byShape, fitMost } from './fit.ts'
import { type Host, type Piece, placeOf, ranked, sum } from './pieces.ts'
import type { Goal } from './policy.ts'
import { byScore } from './scores.ts'
import { type Guard, spareGuard } from './spare.ts'
import type { Reason } from './steps.ts'
import { isBroken, tieText } from './ties.ts'
import type { Search } from './work.ts'

/**
 * The most hosts on which a new VM is tried to see whether the spare capacity for a host failure remains. Each try
 * places all VMs of the site.
 */
export const SPARE_TRIES_MAX = 8

export function* findHosts(board: Board): Search {
  const needy = board.pieces.filter(({ host }) => host?.isLeft ?? true)
  const isHeld = ({ host, stays }: Piece): boolean => stays !== undefined && host?.state === 'draining'
  const isGuarded = ({ host }: Piece): boolean => host === undefined && board.policy.keepsSpare
  const held = needy.filter(isHeld)
  const guarded = needy.filter(isGuarded)
  const others = needy.filter((piece) => !isHeld(piece) && !isGuarded(piece))
  const stranded = yield* waking(board, 'hosts', () => fitMost(board, others, byScore(board), byShape(board)))
  for (const piece of guarded) {
    const guard = yield* spareGuard(board)
    stranded.push(...(yield* waking(board, 'hosts', () => keepingSpare(board, piece, guard))))
  }
  board.accept(
    'hosts',
    sum(board.trail, ({ piece }) => piece.vms.length),
    ({ from }) =>
      from === undefined
        ? { code: 'new' }
        : { code: from.state === 'lost' ? 'lost' : 'draining', host: from.given.name },
  )
  for (const piece of held)
    report(board, 'hosts', piece, () => ({
      code: 'stays',
      vm: piece.stays?.name ?? '',
      why: piece.stays?.stays ?? '',
    }))
  for (const piece of stranded) report(board, 'hosts', piece, (vm) => ({ code: 'no-host', vm }))
}

function* keepingSpare(board: Board, piece: Piece, guard: Guard): Search<Piece[]> {
  const mark = board.trail.length
  for (const host of byScore(board)(piece).slice(0, SPARE_TRIES_MAX)) {
    board.move(piece, host)
    if (yield* guard()) return []
    board.rewind(mark)
  }
  return [piece]
}

/**
 * Repeats a placement attempt with more hosts awake, while that leaves fewer pieces (VMs, or sets of VMs that move
 * together) without a host. The moves of the best attempt stay in the planner's model (`board`) as tentative moves.
 */
function* waking(board: Board, goal: Goal, attempt: () => Search<Piece[]>): Search<Piece[]> {
  const mark = board.trail.length
  let stranded = yield* attempt()
  const { length } = stranded
  // If one piece (a VM, or VMs that move together) has found no host, wake the smallest host first. For several, wake
  // the largest first, so that few hosts are needed.
  for (const host of ranked(
    board.hostsThatAre('asleep'),
    ({ limit }) => (length > 1 ? -1 : 1) * limit.memoryMiB,
  )) {
    if (stranded.length === 0 || board.work.isSpent) break
    const best = board.trail.slice(mark)
    board.rewind(mark)
    host.state = 'awake'
    const left = yield* attempt()
    if (left.length < stranded.length) {
      const vm = stranded.find((piece) => !left.includes(piece))?.name ?? ''
      board.whys.set(host, { goal, gain: stranded.length - left.length, reason: { code: 'room-for', vm } })
      stranded = left
    } else {
      board.rewind(mark)
      host.state = 'asleep'
      for (const { piece, to } of best) board.move(piece, to)
    }
  }
  return stranded
}

/**
 * Moves the pieces (VMs, or sets of VMs that move together) that break a hard placement rule. Of two VMs in conflict,
 * the smaller moves. The cooldown after a move (`restMs`) does not apply.
 */
export function* mendRules(board: Board): Search {
  const offenders: Piece[] = []
  for (const piece of board.pieces) {
    if (breachOf(board, piece) !== undefined) offenders.push(piece)
    if (board.work.isPauseDue()) yield
  }
  for (const piece of ranked(offenders, ({ size }) => size.memoryMiB)) {
    const reason = breachOf(board, piece)
    if (reason === undefined || !board.isFree(piece, -1) || board.work.isSpent) continue
    yield* waking(board, 'rules', () => relocate(board, piece))
    board.accept('rules', 1, (move) => (move.piece === piece ? reason : { code: 'room-for', vm: piece.name }))
    yield
  }
  for (const piece of offenders) {
    const reason = breachOf(board, piece)
    if (reason !== undefined) report(board, 'rules', piece, () => reason)
    if (board.work.isPauseDue()) yield
  }
}

/**
 * Moves the piece (a VM, or VMs that move together) to a host that has capacity for it, if necessary after another
 * piece has left that host.
 */
function* relocate(board: Board, piece: Piece): Search<Piece[]> {
  const from = piece.host as Host
  const split = piece.hard.filter((group) => isBroken(group, piece, from))
  // A move must change the host label that the broken `apart` or `together` rule compares. For example, another host of
  // the same rack brings the moved VMs no closer to their group.
  const helps = (to: Host): boolean =>
    piece.refusalBy(from) !== undefined || split.some(({ by }) => placeOf(to, by) !== placeOf(from, by))
  if (byScore(board)(piece).some((to) => helps(to) && board.tryMove(piece, to))) return []
  const able = board.hostsThatAre('awake').filter((to) => helps(to) && piece.refusalBy(to) === undefined)
  for (const other of ranked(
    able.flatMap(({ pieces }) => pieces),
    ({ size }) => size.memoryMiB,
  )) {
    if (!board.isFree(other) || board.work.isSpent) continue
    const to = other.host as Host
    if (byScore(board)(other).some((third) => board.tryMove(other, third)) && board.tryMove(piece, to))
      return []
    board.rewind()
    if (board.work.isPauseDue()) yield
  }
  return [piece]
}

function breachOf(board: Board, piece: Piece): Reason | undefined {
  const { hard, host, name } = piece
  if (host === undefined || host.isLeft) return undefined
  board.work.add(1 + sum(hard, ({ members }) => 4 * members.length))
  const tie = hard.find((group) => isBroken(group, piece, host))
  const why = piece.refusalBy(host) ?? (tie && tieText(tie, piece, host))
  return why === undefined ? undefined : { code: 'rule', vm: name, host: host.given.name, why: spelled(why) }
}

function report(board: Board, goal: Goal, { host, vms }: Piece, reasonOf: (name: string) => Reason): void {
  for (const { id, name } of vms)
    board.unmet.push({ goal, reason: reasonOf(name), vm: id, ...(host && { host: host.given.id }) })
}
