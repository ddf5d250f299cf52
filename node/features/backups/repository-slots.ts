/**
 * Limits the work of schedules in repositories. A backup takes a slot only once its data is on this peer.
 *
 * Invariant: nothing waits for another site's line while it has a slot.
 */
import { type Routine, suspend } from '../../base/routine.ts'
import { orAfter } from '../../base/tasks.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Job } from '../../toolkit/jobs/runner.ts'
import type { Context } from './context.ts'

/** Each kind of work has its own slots, so that writing first backups holds up neither later backups nor listings. */
type Kind = 'read' | 'first' | 'later'
type Claim = { readonly place: string; readonly kind: Kind; isHeld: boolean; wake?: () => void }

/** The slots of each kind in one repository. A backup holds three packs in memory while it is written. */
const SLOTS = 2
/** The most repositories that are used at once, since each needs a process. Hung repositories do not count. */
const PLACES_AT_ONCE = 4
/** The interval at which waiting work looks for a cancellation, and for repositories that have begun to hang. */
const LOOK_MS = 1_000

/** The claims that hold a slot or wait for one, the oldest first. */
const claimsAt = memory<Set<Claim>, Context>(() => new Set())

/** Runs `work` as soon as the repository has a free slot. `job` shows the wait, and can cancel it. */
export function* inSlot<T>(
  context: Context,
  place: string,
  kind: Kind,
  work: Routine<T>,
  job?: Job,
): Routine<T> {
  const claims = claimsAt(context)
  const claim: Claim = { place, kind, isHeld: false }
  claims.add(claim)
  try {
    while (!hasSlot(context, [...claims], claim)) {
      job?.phase('waiting for other backups')
      yield* suspend((resume, runner) => (claim.wake = orAfter(runner, LOOK_MS, resume, resume)))
      job?.endIfCancelled('the backup')
    }
    claim.isHeld = true
    return yield* work
  } finally {
    claims.delete(claim)
    for (const each of claims) if (!each.isHeld) each.wake?.()
  }
}

function hasSlot({ ports }: Context, claims: readonly Claim[], claim: Claim): boolean {
  const isSilent = (place: string): boolean => ports.backups?.isSilent(place) === true
  const alike = claims.filter(({ kind, place }) => kind === claim.kind && place === claim.place)
  const used = new Set(claims.flatMap(({ isHeld, place }) => (isHeld && !isSilent(place) ? place : [])))
  return alike.indexOf(claim) < SLOTS && (used.has(claim.place) || used.size < PLACES_AT_ONCE)
}
