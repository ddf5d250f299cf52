/**
 * An offer of a move is valid in one generation of the group that owns the VM. A recovered log may lack the cancel or
 * the take of a move, and still have it as intended, while its source runs the VM again, or a third host does. So:
 *
 *   source       names the generation of its own log in each offer
 *   destination  forgets an offer when its log is of another generation, and waits for the source to repeat it
 *   log          accepts a take only if the offer was made in the log's own generation
 *
 * Invariant: a host takes a VM only after an offer that the source made with knowledge of that same log.
 */
import type { Failure } from '../../protocols/errors.ts'
import { printGeneration } from '../../protocols/epoch.ts'
import { MOVES_ACROSS_RECOVERIES } from '../../protocols/features.ts'
import { boolean, optional, since } from '../../protocols/shape.ts'
import { generation, generationOf, type Recovering } from './recovery.ts'

/**
 * The field of a move's intent or record that says that the source's offers name their generation. A take (the entry
 * that completes the move) that names none is then counted in the move's own generation.
 */
export const named = since(MOVES_ACROSS_RECOVERIES, optional(boolean))
/**
 * The field of a take (the log entry that completes a move) that holds the log's generation which the source's offer
 * named.
 */
export const offered = since(MOVES_ACROSS_RECOVERIES, optional(generation))

type Move = {
  readonly name: string
  readonly named?: boolean | undefined
  readonly generation?: number | undefined
}

/**
 * Returns why a take, the log entry that completes a move, is refused. Returns undefined if the source offered the VM
 * in the log's current generation, or if the source's release is too old to name a generation.
 */
export function staleOffer(
  state: Recovering,
  move: Move,
  take: { readonly offered?: number | undefined },
): Failure | undefined {
  const current = generationOf(state)
  const made = take.offered ?? (move.named === true ? (move.generation ?? 0) : current)
  if (made === current) return undefined
  return {
    code: 'STALE',
    what: { say: 'generation-of-offer', name: move.name },
    expected: printGeneration(current),
    found: printGeneration(made),
  }
}
