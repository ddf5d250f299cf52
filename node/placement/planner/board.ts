/**
 * The board is the planner's working model of a site. A piece is a VM, or several VMs that must move together; its
 * `home` is its host in the snapshot. A search tries moves of pieces, and then undoes them or accepts them with a
 * reason.
 *
 * Invariant: `path` leads from the snapshot to the accepted state, and each of its moves fits when its turn comes.
 */
import { Loads } from './loads.ts'
import { bytesOf, GIB, type Host, type Piece, piecesOf, sum } from './pieces.ts'
import type { Goal, Policy } from './policy.ts'
import type { Snapshot } from './snapshot.ts'
import type { Reason, Unmet } from './steps.ts'
import { isBroken, tieAgainst } from './ties.ts'
import { type Search, Work } from './work.ts'

export type Move = { readonly piece: Piece; readonly from: Host | undefined; readonly to: Host }
export type Why = { readonly goal: Goal; readonly reason: Reason; readonly gain: number }

/** Each failure of a move multiplies its cost by this. */
const FAILURE_FACTOR = 4
/** After this many failed moves to a host, a VM goes there only if it needs a new host. */
const FAILURES_MAX = 3

export class Board {
  readonly snapshot: Snapshot
  readonly policy: Policy
  readonly hosts: readonly Host[]
  readonly pieces: readonly Piece[]
  readonly work: Work
  readonly loads: Loads
  /** The moves that are being tried, and are not yet accepted or undone. */
  readonly trail: (Move & { readonly versions: readonly [number, number] })[] = []
  /**
   * The first reason for which a piece (a VM, or VMs that move together) has moved, or a host was woken or put to
   * sleep.
   */
  readonly whys = new Map<Piece | Host, Why>()
  readonly unmet: Unmet[] = []
  path: readonly Move[] = []
  /** The number of VMs that are on another host than in the snapshot of the site from which the planner started. */
  moved = 0
  #version = 0;

  static *of(snapshot: Snapshot, policy: Policy): Search<Board> {
    const work = new Work()
    const board = new Board(snapshot, policy, work, yield* piecesOf(snapshot, policy.overcommit, work))
    yield* board.loads.prepare(board.hosts)
    return board
  }

  private constructor(
    snapshot: Snapshot,
    policy: Policy,
    work: Work,
    { hosts, pieces }: Pick<Board, 'hosts' | 'pieces'>,
  ) {
    this.work = work
    this.snapshot = snapshot
    this.policy = policy.goals.includes('spare') ? { ...policy, keepsSpare: true } : policy
    this.hosts = hosts
    this.pieces = pieces
    this.loads = new Loads(snapshot, policy, this.work)
    for (const piece of pieces) this.#put(piece, piece.home)
    this.moved = 0
  }

  hostsThatAre(state: Host['state']): Host[] {
    return this.hosts.filter((host) => host.state === state)
  }

  /**
   * Whether the host has the capacity for the piece (a VM, or VMs that must move together), and the hard placement
   * rules allow it there.
   */
  fits(piece: Piece, to: Host): boolean {
    const { cpus, diskBytes, memoryMiB } = piece.sizeOn(to)
    const { limit } = to
    this.work.add(1)
    if (to.memoryMiB + memoryMiB > limit.memoryMiB || to.cpus + cpus > limit.cpus) return false
    return to.diskBytes + diskBytes <= limit.diskBytes && this.allows(piece, to)
  }

  /** Whether the hard placement rules allow the piece (a VM, or VMs that move together) on the host, ignoring capacity. */
  allows(piece: Piece, to: Host): boolean {
    if (to.state !== 'awake' || to === piece.host || piece.refusalBy(to) !== undefined) return false
    for (const { members } of piece.hard) this.work.add(members.length)
    return tieAgainst(piece, to) === undefined && !this.#avoids(piece, to)
  }

  /** Whether the host is a last resort for a piece (a VM, or VMs that move together) that may stay where it is. */
  #avoids(piece: Piece, to: Host): boolean {
    const { home, host, vms } = piece
    if (to === home || !vms.some(({ lastResorts }) => lastResorts?.includes(to.given.id))) return false
    if (home?.state !== 'awake' || host?.state !== 'awake') return false
    return piece.refusalBy(home) === undefined && !piece.hard.some((group) => isBroken(group, piece, home))
  }

  /**
   * Whether the piece (a VM, or VMs that move together) may move for a goal other than `hosts`, which places the VMs
   * that need a host. A piece that the plan moves anyway may get another destination.
   */
  isFree(piece: Piece, restMs = this.policy.restMs): boolean {
    if (piece.host?.state !== 'awake') return false
    if (piece.host !== piece.home) return true
    return (
      piece.stays === undefined &&
      piece.vms.every(({ movesOnlyIfForced, restedMs = Infinity }) => !movesOnlyIfForced && restedMs > restMs)
    )
  }

  /**
   * Returns the cost in GiB of moving a piece (a VM, or VMs that move together) from its original host, so a move back
   * there costs nothing. `fixedGiB` stands for the risk and the downtime.
   */
  cost(piece: Piece, to: Host, fixedGiB: number): number {
    if (to === piece.home) return 0
    let cost = 0
    for (const vm of piece.vms) {
      const failures = vm.failures?.get(to.given.id)
      const once = fixedGiB + bytesOf(vm, to) / GIB
      cost += failures === undefined ? once : once * FAILURE_FACTOR ** Math.min(failures, FAILURES_MAX)
    }
    return cost
  }

  keepsFailing({ vms }: Piece, to: Host): boolean {
    return vms.some(({ failures }) => (failures?.get(to.given.id) ?? 0) >= FAILURES_MAX)
  }

  move(piece: Piece, to: Host): void {
    const from = piece.host
    this.trail.push({ piece, from, to, versions: [from?.version ?? 0, to.version] })
    this.#put(piece, to)
    to.version = ++this.#version
    if (from !== undefined) from.version = this.#version
  }

  /**
   * Moves a piece (a VM, or VMs that move together), and the piece `back` to the host that it leaves, if they fit one
   * after the other and the budget of moves allows it.
   */
  tryMove(piece: Piece, to: Host, back?: Piece): boolean {
    const mark = this.trail.length
    const from = piece.host as Host
    const movesMax = Math.max(this.moved, this.policy.movesMax)
    const go = (one: Piece, host: Host): boolean => {
      const isPossible = this.fits(one, host) && !this.keepsFailing(one, host)
      if (isPossible) this.move(one, host)
      return isPossible
    }
    const isDone = go(piece, to)
      ? back === undefined || go(back, from)
      : back !== undefined && go(back, from) && go(piece, to)
    if (isDone && this.moved <= movesMax) return true
    this.rewind(mark)
    return false
  }

  /** Undoes all tried moves after the first `mark` moves. */
  rewind(mark = 0): void {
    for (const { from, piece, to, versions } of this.trail.splice(mark).reverse()) {
      this.#put(piece, from)
      to.version = versions[1]
      if (from !== undefined) from.version = versions[0]
    }
  }

  /**
   * Adds the tried moves to the plan. Pass the result of `this.route()` as `route` if the moves do not fit in the order
   * in which they were tried.
   */
  accept(goal: Goal, gain: number, reasonOf: (move: Move) => Reason, route?: readonly Move[]): void {
    const moves = this.trail.splice(0)
    const firsts = new Map(moves.toReversed().map((move) => [move.piece, move]))
    const kept = [...firsts.values()].filter(({ from, piece }) => piece.host !== from)
    const vms = sum(kept, ({ piece }) => piece.vms.length)
    for (const move of route === undefined ? firsts.values() : kept)
      if (!this.whys.has(move.piece))
        this.whys.set(move.piece, {
          goal,
          reason: reasonOf(move),
          gain: kept.includes(move) ? gain / vms : 0,
        })
    this.path = route ?? [...this.path, ...moves]
  }

  /**
   * Returns one move for each moved piece (a VM, or VMs that move together), from its original host to its present
   * host, in an order in which each move fits. Returns undefined if the moves block each other.
   */
  *route(): Search<Move[] | undefined> {
    const all = [...new Set([...this.path, ...this.trail].map(({ piece }) => piece))]
      .filter(({ home, host }) => host !== home)
      .map((piece) => ({ piece, from: piece.home, to: piece.host as Host }))
    for (const { from, piece } of all) this.#put(piece, from)
    const left = new Set(all)
    const route: Move[] = []
    for (let size = 0; left.size !== size;) {
      size = left.size
      for (const move of left) {
        if (!this.fits(move.piece, move.to)) continue
        this.#put(move.piece, move.to)
        left.delete(move)
        route.push(move)
      }
      if (this.work.isPauseDue()) yield
    }
    for (const { piece, to } of left) this.#put(piece, to)
    return left.size === 0 ? route : undefined
  }

  #put(piece: Piece, to: Host | undefined): void {
    const { home, host: from } = piece
    this.work.add(8)
    if (from !== undefined) {
      from.commit(piece.sizeOn(from), -1)
      const last = from.pieces.pop() as Piece
      if (last !== piece) from.pieces[from.pieces.indexOf(piece)] = last
    }
    to?.commit(piece.sizeOn(to), 1)
    to?.pieces.push(piece)
    piece.host = to
    if (home !== undefined) this.moved += piece.vms.length * (Number(to !== home) - Number(from !== home))
  }
}
