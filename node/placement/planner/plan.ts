/**
 * The planner computes steps from a snapshot of a site and a policy. It is pure, and its work is bounded by a count of
 * evaluations (work.ts).
 *
 * Invariants (test/node/placement/planner.test.ts): each step fits when its turn comes, and breaks no hard rule, except
 * that VMs which stay together move one directly after the other. Hosts are woken first and put to sleep last. Under
 * steady load, repeated plans stop moving VMs.
 */
import { Board, type Why } from './board.ts'
import { even } from './evenness.ts'
import { findHosts, mendRules, SPARE_TRIES_MAX } from './homes.ts'
import { bytesOf, type Host, type Piece } from './pieces.ts'
import { type Goal, GOALS, type Policy } from './policy.ts'
import { savePower } from './power.ts'
import { followPreferences, relieve, reportLoad } from './relief.ts'
import { byScore, partsOf, refusalOf, scoreOf } from './scores.ts'
import type { Snapshot } from './snapshot.ts'
import { lossOf, makeSpare, spareGuard } from './spare.ts'
import type { Loss, Plan, Step, Verdict } from './steps.ts'
import { finish, type Search } from './work.ts'

const SEARCHES: Readonly<Record<Goal, (board: Board) => Search>> = {
  hosts: findHosts,
  rules: mendRules,
  spare: makeSpare,
  load: relieve,
  preferences: followPreferences,
  power: savePower,
  evenness: even,
}

export const plan = (snapshot: Snapshot, policy: Policy): Plan => finish(planning(snapshot, policy))

/** Does the same as `plan`, but yields regularly so that a peer stays responsive (node/features/placement/search.ts). */
export function* planning(snapshot: Snapshot, policy: Policy): Search<Plan> {
  const board = yield* Board.of(snapshot, policy)
  for (const goal of GOALS.filter((each) => policy.goals.includes(each))) {
    if (board.work.isPauseDue()) yield
    board.work.beginGoal()
    yield* SEARCHES[goal](board)
  }
  yield* board.loads.prepare(board.hosts)
  if (policy.goals.includes('load')) reportLoad(board)
  const steps = yield* stepsOf(board)
  // Where direct moves block each other, a VM goes via a third host. The searches do not count that extra move, so a
  // plan that exceeds the budget is made again with a lower budget.
  const optional = steps.filter(({ goal, kind }) => kind === 'move' && goal !== 'hosts').length
  if (optional > policy.movesMax)
    return yield* planning(snapshot, { ...policy, movesMax: policy.movesMax - 1 })
  return { steps, unmet: board.unmet }
}

function* stepsOf(board: Board): Search<Step[]> {
  const why = (subject: Host | Piece): Why => board.whys.get(subject) as Why
  const power = (kind: 'sleep' | 'wake', state: Host['state']): Step[] =>
    board
      .hostsThatAre(state)
      .filter(({ given }) => given.state !== state)
      .map((host) => ({ kind, host: host.given.id, costBytes: 0, ...why(host) }))
  const moves = ((yield* board.route()) ?? board.path).flatMap(({ from, piece, to }) =>
    piece.vms.map((vm): Step => ({
      kind: 'move',
      vm: vm.id,
      from: from?.given.id,
      to: to.given.id,
      costBytes: bytesOf(vm, to),
      ...why(replacedBy(board, piece) ?? piece),
    })),
  )
  return [...power('wake', 'awake'), ...moves, ...power('sleep', 'asleep')]
}

/**
 * Returns the piece (a VM, or VMs that move together) in whose place this piece moves. The goal `evenness` may undo a
 * move of the goal `rules`, and move another member of the placement group instead. That move is shown with the
 * original reason.
 */
const replacedBy = ({ whys }: Board, piece: Piece): Piece | undefined =>
  whys.get(piece)?.goal === 'evenness'
    ? piece.home?.pieces.find(
        (other) =>
          other.home === piece.home &&
          whys.get(other)?.goal === 'rules' &&
          other.hard.some(({ members }) => members.includes(piece)),
      )
    : undefined

/**
 * Scores or refuses each host for one VM, in the order of the snapshot. `plan` gives a VM that needs a host the first
 * host with the highest score.
 */
export const weigh = (snapshot: Snapshot, policy: Policy, vm: string): Verdict[] =>
  finish(weighing(snapshot, policy, vm))

export function* weighing(snapshot: Snapshot, policy: Policy, vm: string): Search<Verdict[]> {
  const board = yield* Board.of(snapshot, policy)
  const piece = board.pieces.find(({ vms }) => vms.some(({ id }) => id === vm))
  if (piece === undefined) return []
  const needed = policy.keepsSpare && piece.host?.isLeft !== true ? yield* neededAsSpare(board, piece) : []
  return board.hosts.map((host): Verdict => {
    const refusal = needed.includes(host)
      ? 'keeps its room for the loss of a host (spare, in the policy)'
      : refusalOf(board, piece, host)
    if (refusal !== undefined) return { host: host.given.id, refusal }
    const parts = partsOf(board, piece, host)
    return { host: host.given.id, score: scoreOf(parts), parts }
  })
}

/**
 * Returns the hosts on which the piece (a VM, or VMs that must move together) would use up the spare capacity for a
 * host failure. If that holds for every host that was tried, it is assumed for the untried hosts too.
 */
function* neededAsSpare(board: Board, piece: Piece): Search<Host[]> {
  const guard = yield* spareGuard(board)
  const able = byScore(board)(piece)
  const needed: Host[] = []
  for (const host of able.slice(0, SPARE_TRIES_MAX)) {
    board.move(piece, host)
    if (!(yield* guard())) needed.push(host)
    board.rewind()
  }
  return needed.length === SPARE_TRIES_MAX ? able : needed
}

/** Simulates the loss of each host that is awake or has VMs. Sleeping hosts do not count as spare capacity. */
export function* losses(snapshot: Snapshot, policy: Policy): Search<Loss[]> {
  const board = yield* Board.of(snapshot, policy)
  const all: Loss[] = []
  for (const host of board.hosts)
    if (host.state === 'awake' || host.pieces.length > 0) all.push(yield* lossOf(board, host))
  return all
}
