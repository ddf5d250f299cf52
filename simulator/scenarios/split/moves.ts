/** Finds the moves in progress, and derives their phases from both source and destination. */
import { poll, type Routine } from '../../../node/base/routine.ts'
import type { Cluster } from '../../cluster.ts'
import type { SimHost } from '../../host.ts'

/** How long to wait for a move in the given phase. */
export const MOVE_WAIT_MS = 6_000
const POLL_MS = 2
export const PHASES = ['seeding', 'stopping', 'preparing', 'taking', 'cancelling'] as const
type Phase = (typeof PHASES)[number]

export type Move = {
  readonly m: string
  readonly vm: string
  readonly source: SimHost
  readonly destination: SimHost
}

/**
 * Waits until a move of `vm`, or of any VM, is in `phase`, and returns that move. Returns `undefined` if there is none
 * within `MOVE_WAIT_MS`.
 */
export function awaitMove(cluster: Cluster, phase: Phase, vm?: string): Routine<Move | undefined> {
  const isAwaited = (move: Move): boolean => (vm === undefined || move.vm === vm) && phaseOf(move) === phase
  return poll(MOVE_WAIT_MS, () => movesOf(cluster).find(isAwaited), POLL_MS)
}

/** Returns the moves in progress, as their sources record them. */
function movesOf({ hosts }: Cluster): Move[] {
  return hosts.flatMap((source) => {
    const { agreement, jobs } = source.node?.context ?? {}
    if (agreement === undefined || jobs === undefined) return []
    const running = new Set(jobs.list().flatMap(({ id, state }) => (state === 'running' ? [id] : [])))
    const insideSite = Object.values(agreement.site.state.vms).flatMap(({ id, move }) =>
      move === undefined ? [] : [{ vm: id, m: move.m, host: move.host }],
    )
    return [...insideSite, ...Object.values(agreement.mesh.state.moves)].flatMap(({ m, vm, host }) => {
      const destination = hosts.find(({ terms }) => terms.id === host)
      return running.has(m) && destination !== undefined ? [{ m, vm, source, destination }] : []
    })
  })
}

/**
 * Returns the phase of the source's job, or `taking` once the destination has made the disks and is taking the VM or
 * about to.
 */
function phaseOf({ m, vm, source, destination }: Move): string {
  const phase = source.node?.context.jobs.get(m)?.phase ?? ''
  return phase === 'preparing' && destination.disks.has(vm) ? 'taking' : phase
}
