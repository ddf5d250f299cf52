/** Pursues the goal `power`: empties as many hosts as the remaining hosts can replace, and puts them to sleep. */
import type { Board } from './board.ts'
import { byShape, fit, hasRoom, lopsidedness } from './fit.ts'
import { Loads } from './loads.ts'
import { type Host, type Piece, ranked, sum } from './pieces.ts'
import { repack } from './repack.ts'
import { couldSpare, type Guard, spareGuard } from './spare.ts'
import { pointsOf } from './ties.ts'
import type { Search } from './work.ts'

/**
 * With up to this many candidate hosts, every subset is considered, because putting one large host to sleep may keep
 * two small hosts awake.
 */
const SETS_UP_TO = 8
/** A host may sleep if its VMs would have overloaded the other hosts for at most this share of the recent past. */
const OVERLOADED_SHARE = 0.05
/**
 * The most failed attempts to empty a set of hosts for sleep, for each size of set. In a small site, this lets each
 * single host be tried.
 */
const FAILURES_MAX = SETS_UP_TO

export function* savePower(board: Board): Search {
  const { policy, snapshot, work } = board
  const windowMs = Math.min(policy.sleepAfterMs, policy.windowMs)
  const isLoaded = snapshot.stepMs !== undefined && snapshot.vms.some(({ load }) => load !== undefined)
  if (isLoaded && board.loads.spanMs < windowMs) return
  const able = board
    .hostsThatAre('awake')
    .filter(
      (host) =>
        host.given.maySleep && isSettled(board, host) && host.pieces.every((piece) => board.isFree(piece)),
    )
  const failures = new Map<number, number>()
  let recent: Loads | undefined
  const wanted = wantedForLoad(board, able)
  for (const hosts of setsOf(able.filter((host) => host !== wanted))) {
    const failed = failures.get(hosts.length) ?? 0
    if (work.isPauseDue()) yield
    if (work.isSpent || failed >= FAILURES_MAX || !isPromising(board, hosts)) continue
    recent ??= new Loads(snapshot, { ...policy, windowMs }, work)
    yield* recent.prepare(board.hosts)
    const guard = yield* spareGuard(board)
    setState(hosts, 'draining')
    const isEmpty = yield* empty(board, hosts, recent, guard)
    board.rewind()
    setState(hosts, isEmpty ? 'asleep' : 'awake')
    if (!isEmpty) failures.set(hosts.length, failed + 1)
    else
      for (const host of hosts)
        board.whys.set(host, { goal: 'power', gain: 1, reason: { code: 'sleep', host: host.given.name } })
  }
}

/**
 * Whether a host's recent load is known and the host has been awake long enough. A host that was just woken neither
 * sleeps nor takes the VMs of a host that will sleep.
 */
const isSettled = ({ policy, snapshot }: Board, { given }: Host): boolean =>
  given.state === 'awake' &&
  (given.awakeMs ?? Infinity) >= policy.sleepAfterMs &&
  !(given.isUnmeasured && snapshot.stepMs !== undefined)

/**
 * Returns the emptiest host if it would relieve an overloaded host, once a VM's cooldown ends or the budget allows a
 * move. That host stays awake.
 */
function wantedForLoad(board: Board, able: readonly Host[]): Host | undefined {
  const { loads, policy } = board
  const [to] = ranked(able, ({ memoryMiB }) => memoryMiB)
  const isRelieved = (piece: Piece): boolean =>
    to !== undefined && board.isFree(piece, -1) && board.fits(piece, to) && loads.relief(piece, to) > 1
  return board.hosts.some(
    (host) => loads.strain(host, 'lasting').percent > 100 * policy.wakeAbove && host.pieces.some(isRelieved),
  )
    ? to
    : undefined
}

/**
 * Returns the sets of hosts to try for sleep: the largest sets first, and among equally large sets, the set with the
 * least memory to move.
 */
function setsOf(hosts: readonly Host[]): Host[][] {
  const sets =
    hosts.length > SETS_UP_TO
      ? hosts.map((host) => [host])
      : Array.from({ length: 2 ** hosts.length - 1 }, (_, bits) =>
          hosts.filter((_host, at) => (bits + 1) & (1 << at)),
        )
  return ranked(sets, (set) => sum(set, ({ memoryMiB }) => memoryMiB)).sort((a, b) => b.length - a.length)
}

function isPromising(board: Board, hosts: readonly Host[]): boolean {
  if (hosts.some(({ state }) => state !== 'awake')) return false
  setState(hosts, 'draining')
  const isPossible =
    board.hostsThatAre('awake').length >= (board.snapshot.awakeMin ?? 1) &&
    hasRoom(
      board,
      hosts.flatMap(({ pieces }) => pieces),
    ) &&
    (!board.policy.keepsSpare || couldSpare(board)) &&
    hosts.every(({ pieces }) => pieces.every((piece) => board.hosts.some((to) => board.allows(piece, to))))
  setState(hosts, 'awake')
  return isPossible
}

function setState(hosts: readonly Host[], state: Host['state']): void {
  for (const host of hosts) host.state = state
}

function* empty(board: Board, hosts: readonly Host[], recent: Loads, guard: Guard): Search<boolean> {
  const { loads, policy } = board
  const pieces = hosts.flatMap((host) => host.pieces)
  const movesMax = Math.max(board.moved, policy.movesMax)
  const overload = (): number => sum(board.hosts, (host) => recent.hours(host))
  const hoursMax = (OVERLOADED_SHARE * recent.spanMs) / 3_600_000
  const overloadMax = overload() + hoursMax
  const accepts = (piece: Piece, to: Host): boolean =>
    isSettled(board, to) &&
    !board.keepsFailing(piece, to) &&
    pointsOf(piece, to) >= pointsOf(piece, piece.host as Host)
  const isCalm = (piece: Piece, to: Host): boolean => recent.harm(piece, to) <= hoursMax
  // If spare capacity for a failure is kept, hosts are filled evenly. Otherwise the fullest host is filled up, so that
  // another host can sleep too.
  const fullness = ({ cpus, limit, memoryMiB }: Host): number =>
    (policy.keepsSpare ? 1 : -0.1) * (memoryMiB / limit.memoryMiB + cpus / limit.cpus)
  const choices = (piece: Piece): Host[] =>
    ranked(board.hosts, (to) =>
      board.fits(piece, to) && accepts(piece, to) && isCalm(piece, to)
        ? loads.harm(piece, to) + lopsidedness(piece, to) + fullness(to)
        : Infinity,
    )
  if (pieces.some((piece) => !board.hosts.some((to) => board.allows(piece, to) && isCalm(piece, to))))
    return false
  if (!(yield* fit(board, pieces, choices))) {
    const isLoadInTheWay = recent.spanMs > 0 && (yield* fit(board, pieces, byShape(board)))
    if (isLoadInTheWay || !(yield* repack(board, pieces, accepts))) return false
  }
  if (board.moved > movesMax || overload() > overloadMax || !(yield* guard())) return false
  const route = yield* board.route()
  if (route === undefined) return false
  const emptied = (from: Host | undefined): string =>
    (hosts.find((host) => host === from) ?? hosts[0])?.given.name ?? ''
  board.accept('power', 0, ({ from }) => ({ code: 'sleep', host: emptied(from) }), route)
  return true
}
