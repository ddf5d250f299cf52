/**
 * The history of a host as three rings of blocks (tiers.ts): a reading goes into the open block of the finest ring, and
 * the mean of a full step into the next ring.
 *
 *   reading every 10 s ─▶ fine ──mean of 5 min──▶ middle ──mean of 1 h──▶ coarse
 *
 * A fine block is written once, when its minute is over; in the coarser rings the open block is written with each new
 * value. So a peer that is killed loses a minute at most: after its restart the fine blocks of the last hour are played
 * back, which completes the coarser rings.
 *
 * A ring is full at a number of blocks, not at an age, and drops the block that is furthest from the present. A host
 * whose clock was wrong for a while thereby loses the blocks of that time, and not the correct blocks.
 */
import { type Block, newBlock, setValues, valuesAt } from './block.ts'
import { floorTo, MEASURES, type Subject, type Tier, TIERS, type Values } from '../../rpc/history-tiers.ts'

export type Effect =
  | { readonly kind: 'put'; readonly tier: Tier; readonly block: Block }
  | { readonly kind: 'drop'; readonly tier: Tier; readonly startMs: number }

type Mean = { readonly sums: Float64Array; readonly counts: Float64Array }
type Ring = {
  readonly tier: Tier
  /** The start times of this ring's blocks of load history on disk, in ascending order. */
  readonly starts: number[]
  open: Block | undefined
  /** Whether the block of load history that is being filled has values that are not on disk. */
  isDirty: boolean
  /** The start of the load history's time step for which `means` is being accumulated. */
  stepMs: number | undefined
  readonly means: Map<Subject, Mean>
}
export type Rings = { readonly rings: readonly Ring[]; lastMs: number | undefined }

/**
 * Creates the ring buffers of a host's load history, one for each tier (time resolution). `starts` returns the start
 * times of a tier's blocks on disk.
 */
export const newRings = (starts: (tier: Tier) => readonly number[]): Rings => ({
  lastMs: undefined,
  rings: TIERS.map((tier) => ({
    tier,
    starts: starts(tier).toSorted((a, b) => a - b),
    open: undefined,
    isDirty: false,
    stepMs: undefined,
    means: new Map(),
  })),
})

/**
 * The longest normal gap between two readings of the load. After a longer pause, or a change of the wall clock, blocks
 * of the load history for the new time may already be on disk.
 */
const GAP_MS = 5 * 60_000

/**
 * Returns whether `resume` must read blocks of the load history from disk before the next load reading, as after a
 * start or a jump of the clock.
 */
export const isElsewhere = ({ lastMs }: Rings, atMs: number): boolean =>
  lastMs === undefined || atMs - lastMs > GAP_MS || atMs < lastMs - GAP_MS

/**
 * Returns the blocks of the load history that `resume` needs to continue at `atMs`: the finest-resolution blocks of the
 * last hour with readings, and the coarser blocks that contain that hour.
 */
export function blocksToResume({ rings }: Rings, atMs: number): { tier: Tier; startMs: number }[] {
  const [fine] = rings
  const newest = fine?.starts.findLast((start) => start <= atMs)
  if (newest === undefined) return []
  const hour = floorTo(newest, TIERS[1].blockMs)
  return rings.flatMap(({ starts, tier }) =>
    starts
      .filter((start) => start <= newest && start + tier.blockMs > hour)
      .map((startMs) => ({ tier, startMs })),
  )
}

/**
 * Restores the ring buffers of the load history from the blocks that were read from disk. Damaged blocks may be
 * missing.
 */
export function resume(
  state: Rings,
  atMs: number,
  read: readonly { readonly tier: Tier; readonly block: Block }[],
): Effect[] {
  const flushed = flush(state)
  for (const ring of state.rings) {
    const found = read.findLast(({ tier }) => tier === ring.tier)
    Object.assign(ring, { open: found?.block, isDirty: false, stepMs: undefined })
    ring.means.clear()
  }
  state.lastMs = atMs
  const effects: Effect[] = []
  for (const { tier, block } of read) {
    if (tier !== TIERS[0]) continue
    for (let at = block.startMs; at < block.startMs + tier.blockMs; at += tier.stepMs)
      average(state, 1, at, valuesAt(block, tier, at), atMs, effects)
  }
  // Store the means of the time steps that ended while the peer was not running.
  for (const [index, { stepMs = atMs, tier }] of state.rings.entries())
    if (stepMs + tier.stepMs <= atMs) close(state, index, atMs, effects)
  return [...flushed, ...effects]
}

/** Adds a reading to the ring buffers of the host's history. `atMs` is the middle of the measured interval. */
export function record(state: Rings, atMs: number, values: ReadonlyMap<Subject, Values>): Effect[] {
  const effects: Effect[] = []
  // If the clock was set back a little, the reading is ignored, because the history already has values for that time.
  if (state.lastMs !== undefined && atMs < state.lastMs) return effects
  state.lastMs = atMs
  put(state, 0, floorTo(atMs, TIERS[0].stepMs), values, atMs, effects)
  return effects
}

/** Returns the writes of the load history's blocks that are not on disk yet. It is called when the peer stops. */
export const flush = ({ rings }: Rings): Effect[] =>
  rings.flatMap((ring) => {
    const { isDirty, open, tier } = ring
    ring.isDirty = false
    return isDirty && open !== undefined ? [{ kind: 'put', tier, block: open }] : []
  })

/**
 * Returns the block that is being filled in one tier (resolution) of the load history. The block may not be on disk
 * yet.
 */
export const openBlock = ({ rings }: Rings, tier: Tier): Block | undefined =>
  rings.find((ring) => ring.tier === tier)?.open

/** Returns the start times of those blocks of the host's load history that have values between `fromMs` and `untilMs`. */
export const startsWithin = ({ rings }: Rings, tier: Tier, fromMs: number, untilMs: number): number[] =>
  rings
    .find((ring) => ring.tier === tier)
    ?.starts.filter((start) => start + tier.blockMs > fromMs && start < untilMs) ?? []

function put(
  state: Rings,
  index: number,
  stepMs: number,
  values: ReadonlyMap<Subject, Values>,
  nowMs: number,
  effects: Effect[],
): void {
  const ring = state.rings[index]
  if (ring === undefined) return
  const { tier } = ring
  const startMs = floorTo(stepMs, tier.blockMs)
  if (ring.open?.startMs !== startMs) {
    if (ring.isDirty) write(ring, nowMs, effects)
    ring.open = newBlock(startMs)
  }
  setValues(ring.open, tier, stepMs, values)
  ring.isDirty = true
  if (index > 0 || stepMs + tier.stepMs === startMs + tier.blockMs) write(ring, nowMs, effects)
  average(state, index + 1, stepMs, values, nowMs, effects)
}

/**
 * Accumulates the values of one time step from a finer tier (time resolution) of the load history, and stores their
 * mean once the time step of this tier is over.
 */
function average(
  state: Rings,
  index: number,
  finerMs: number,
  values: ReadonlyMap<Subject, Values>,
  nowMs: number,
  effects: Effect[],
): void {
  const ring = state.rings[index]
  if (ring === undefined || values.size === 0) return
  const { means, tier } = ring
  const stepMs = floorTo(finerMs, tier.stepMs)
  if (ring.stepMs !== undefined && ring.stepMs !== stepMs) close(state, index, nowMs, effects)
  ring.stepMs = stepMs
  for (const [subject, given] of values) {
    const mean = means.get(subject) ?? {
      sums: new Float64Array(MEASURES.length),
      counts: new Float64Array(MEASURES.length),
    }
    means.set(subject, mean)
    for (let at = 0; at < MEASURES.length; at++) {
      const value = given[at] ?? Number.NaN
      if (Number.isNaN(value)) continue
      mean.sums[at] = (mean.sums[at] ?? 0) + value
      mean.counts[at] = (mean.counts[at] ?? 0) + 1
    }
  }
  const finerStepMs = state.rings[index - 1]?.tier.stepMs ?? 0
  if (finerMs + finerStepMs === stepMs + tier.stepMs) close(state, index, nowMs, effects)
}

function close(state: Rings, index: number, nowMs: number, effects: Effect[]): void {
  const ring = state.rings[index]
  if (ring?.stepMs === undefined) return
  const { stepMs } = ring
  // A measure without any value gives 0 / 0, which is NaN, the value for unknown.
  const values = new Map(
    [...ring.means].map(([subject, { counts, sums }]) => [
      subject,
      sums.map((sum, at) => sum / (counts[at] ?? 0)),
    ]),
  )
  ring.means.clear()
  ring.stepMs = undefined
  put(state, index, stepMs, values, nowMs, effects)
}

function write(ring: Ring, nowMs: number, effects: Effect[]): void {
  const { open, starts, tier } = ring
  if (open === undefined) return
  ring.isDirty = false
  effects.push({ kind: 'put', tier, block: open })
  if (starts.includes(open.startMs)) return
  const after = starts.findIndex((start) => start > open.startMs)
  starts.splice(after === -1 ? starts.length : after, 0, open.startMs)
  if (starts.length <= tier.blocks) return
  const [first = 0] = starts
  const last = starts.at(-1) ?? 0
  const dropped = last - nowMs > nowMs - first ? starts.pop() : starts.shift()
  if (dropped !== undefined) effects.push({ kind: 'drop', tier, startMs: dropped })
}
