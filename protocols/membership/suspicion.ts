/**
 * How long a suspect has to refute (Lifeguard's dynamic suspicion): long while one peer alone suspects it, and shorter
 * with each independent confirmation. So a slow accuser alone has no effect, and a crash is found fast.
 */
import { CONFIRMATIONS_MAX, PROBE_MS, SUSPICION_PERIODS, SUSPICION_STRETCH_MAX } from '../limits.ts'
import { NO_SLOT, type Slot } from './roster.ts'

/** The suspicions, in arrays that are indexed by each peer's slot number. The values are valid only for suspects. */
export type Suspicions = {
  readonly untilMs: Float64Array
  /** The estimated size of the mesh when the suspicion began, this peer and the suspect included. */
  readonly peers: Uint16Array
  /**
   * The accusers of each suspect, in ACCUSERS entries per member slot: the first accuser, then the peers whose
   * confirmations had an effect, then NO_SLOT.
   */
  readonly accusers: Int16Array
}

const ACCUSERS = 1 + CONFIRMATIONS_MAX

export const newSuspicions = (length: number): Suspicions => ({
  untilMs: new Float64Array(length),
  peers: new Uint16Array(length),
  accusers: new Int16Array(length * ACCUSERS),
})

export function suspect(all: Suspicions, slot: Slot, by: Slot, peers: number, nowMs: number): void {
  all.untilMs[slot] = nowMs + timeoutMs(0, boundsOf(peers))
  all.peers[slot] = peers
  for (let at = 0; at < ACCUSERS; at++) all.accusers[slot * ACCUSERS + at] = at === 0 ? by : NO_SLOT
}

/** @returns Whether this confirmation of a suspicion is new and has an effect, so that it is worth passing on. */
export function confirm({ accusers, peers, untilMs }: Suspicions, slot: Slot, by: Slot): boolean {
  let count = 0
  for (; count < ACCUSERS && accusers[slot * ACCUSERS + count] !== NO_SLOT; count++)
    if (accusers[slot * ACCUSERS + count] === by) return false
  if (count === ACCUSERS) return false
  const bounds = boundsOf(peers[slot] as number)
  if (count > bounds.confirmationsMax) return false
  accusers[slot * ACCUSERS + count] = by
  untilMs[slot] = (untilMs[slot] as number) - timeoutMs(count - 1, bounds) + timeoutMs(count, bounds)
  return true
}

/** Gives a suspect the shortest timeout, counted from `fromMs`. Further confirmations have no effect. */
export function confirmFully(all: Suspicions, slot: Slot, fromMs: number): void {
  all.untilMs[slot] = Math.min(
    all.untilMs[slot] as number,
    fromMs + boundsOf(all.peers[slot] as number).minMs,
  )
  all.accusers.fill(lastAccuser(all, slot), slot * ACCUSERS, (slot + 1) * ACCUSERS)
}

export function lastAccuser({ accusers }: Suspicions, slot: Slot): Slot {
  let at = (slot + 1) * ACCUSERS - 1
  while (accusers[at] === NO_SLOT) at--
  return accusers[at] as Slot
}

/**
 * Copies a suspicion to a new roster. A removed accuser is replaced by the suspect, so that the number of accusers
 * stays the same.
 * @param moved The new slot for each old slot.
 */
export function copySuspicion(from: Suspicions, old: Slot, to: Suspicions, moved: readonly Slot[]): void {
  const slot = moved[old] as Slot
  to.untilMs[slot] = from.untilMs[old] as number
  to.peers[slot] = from.peers[old] as number
  for (let at = 0; at < ACCUSERS; at++) {
    const by = from.accusers[old * ACCUSERS + at] as Slot
    to.accusers[slot * ACCUSERS + at] =
      by === NO_SLOT ? NO_SLOT : moved[by] === NO_SLOT ? slot : (moved[by] as Slot)
  }
}

type Bounds = { readonly minMs: number; readonly maxMs: number; readonly confirmationsMax: number }

export function boundsOf(peers: number): Bounds {
  const minMs = SUSPICION_PERIODS * PROBE_MS * Math.max(1, Math.log10(Math.max(1, peers)))
  // In a small mesh the timeout must not wait for more confirmations than there are peers.
  const confirmationsMax = peers - 2 < CONFIRMATIONS_MAX ? 0 : CONFIRMATIONS_MAX
  return { minMs, maxMs: minMs * SUSPICION_STRETCH_MAX, confirmationsMax }
}

/**
 * Returns the timeout of a suspicion. It falls logarithmically from `maxMs` without confirmations to `minMs` with all
 * of them.
 */
export function timeoutMs(confirmations: number, { confirmationsMax, minMs, maxMs }: Bounds): number {
  if (confirmationsMax < 1) return minMs
  const share = Math.log(confirmations + 1) / Math.log(confirmationsMax + 1)
  return Math.max(minMs, Math.floor(maxMs - share * (maxMs - minMs)))
}
