/**
 * The chains of deltas in scheduled points, and when a holder resolves them into images (docs/internals/decisions/0030-deltas.md). Pure.
 *
 * Each holder has chains of its own: the host of a VM begins a new chain at each merge, and the holder of a replica whenever it has
 * resolved a point. Only the steps from one point to the next pass between them.
 */
import type { DiskImage, DiskState } from '../../../../protocols/disk-state.ts'
import { CHUNK_BYTES, DELTA_BYTES_MAX, DELTAS_MAX } from '../../../../protocols/limits.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { contentOf, type Point, type Step, withoutDeltas } from '../../../../protocols/points.ts'
import { BLANK } from '../../../../storage/images/blank.ts'
import { BLOCK_BYTES } from '../../../../storage/images/fingerprint.ts'
import type { ChainBase } from '../../../drivers/disks.ts'
import type { Holding } from './held-points.ts'

type Disks = Pick<Point, 'chains' | 'disks'>

/** A point is resolved at half of the bounds, so that later points can go on from its chains while that takes its time. */
const DELTAS_SOON = DELTAS_MAX / 2
/** A takeover waits until its replica is resolved. Hashing this much takes about a minute on two slow cores. */
const TAKEOVER_BYTES = 4 * 1024 ** 3
/** The newest point is resolved when its successor is late, but not sooner than this. Its host may be lost. */
const LATE_MS = 60_000
/** Each VM has a point to resolve every hour. If one is still due at this age, the others may not get their turn. */
const BEHIND_MS = 900_000
/** Most points that lie between two longer-lived ones are gone after this time, and their steps with them. */
const STEP_KEEP_MS = 3_600_000

/** The image of a disk, followed by the deltas on it, if it has any. */
export function chainOf({ chains, disks }: Disks, slot: number): DiskState {
  const chain = chains?.[slot] ?? []
  return chain.length > 0 ? chain : disks.slice(slot, slot + 1)
}

const deltasIn = ({ chains = [] }: Disks): DiskImage[] => chains.flatMap((chain) => chain.slice(1))
const bytesOf = (deltas: DiskState): number => deltas.reduce((sum, { bytes }) => sum + bytes, 0)

/** Whether a further step may follow this point. */
export function hasRoomForStep(point: Disks): boolean {
  const deltas = deltasIn(point)
  return deltas.length + point.disks.length <= DELTAS_MAX && bytesOf(deltas) <= 2 * DELTA_BYTES_MAX
}

/**
 * Returns the chains of the point that a step leads to.
 *
 * @param bases By slot, an image that the disk has had, at which its chain can begin again.
 */
export function chainsAfter(
  before: Disks,
  disks: DiskState,
  { deltas }: Step,
  bases: readonly (ChainBase | undefined)[] = [],
): DiskImage[][] {
  return disks.map((_, slot) => {
    const delta = deltas.find((each) => each.slot === slot)
    if (delta === undefined) return []
    return [...shortened(chainOf(before, slot), bases[slot]), { image: delta.image, bytes: delta.bytes }]
  })
}

/** Begins the chain at `base`. A chain with fewer than `earlierDeltas` deltas already begins at a newer image, and stays unchanged. */
function shortened(chain: DiskState, base: ChainBase | undefined): DiskState {
  if (base === undefined || base.earlierDeltas >= chain.length) return chain
  return [{ image: base.image, bytes: base.bytes }, ...chain.slice(chain.length - base.earlierDeltas)]
}

/** Returns what a peer that holds `earlier` downloads of a point, each image with the one from which it differs least. */
export function imagesToFetch(
  point: Point,
  earlier: Point | undefined,
): (DiskImage & { like?: ImageId | undefined })[] {
  const held = new Set(earlier?.chains?.flat().map(({ image }) => image))
  const deltas = new Set([...deltasIn(point), ...(point.step?.deltas ?? [])].map(({ image }) => image))
  const likeOf = (image: ImageId): ImageId | undefined => {
    // A delta resembles no other image. It names the blank one, because only an image without `like` is announced in the DHT.
    if (deltas.has(image)) return BLANK.image
    const slot = point.disks.findIndex((_, at) => chainOf(point, at)[0]?.image === image)
    return earlier && slot >= 0 ? chainOf(earlier, slot)[0]?.image : undefined
  }
  const wanted = contentOf(point.disks, point).filter(
    ({ image }) => point.chains === undefined || !held.has(image),
  )
  return wanted.map((each) => ({ ...each, like: likeOf(each.image) }))
}

/**
 * Puts the images of a resolved point in the place of its chains, in that point or in a later one. Returns the same object if no chain of
 * `point` begins with one of them.
 */
export function rebased(point: Point, resolved: Point, images: DiskState): Point {
  const { chains = [], ...rest } = point
  // Its chains may have been shortened while it was resolved.
  if (point.id === resolved.id) return { ...rest, disks: [...images] }
  const shorter = chains.map((chain, slot) => {
    const start = resolved.chains?.[slot] ?? []
    const isContinued =
      start.length > 0 &&
      chain.length > start.length &&
      start.every(({ image }, at) => chain[at]?.image === image)
    return isContinued ? [images[slot] as DiskImage, ...chain.slice(start.length)] : chain
  })
  if (shorter.every((chain, slot) => chain === chains[slot])) return point
  return { ...point, chains: shorter }
}

/** A point keeps its step for the holders of replicas, but not for days: the step has its changes a second time. */
export function withoutOldStep(point: Point, ageMs: number): Point {
  const isUnused = point.step !== undefined && point.chains === undefined && ageMs > STEP_KEEP_MS
  return isUnused ? withoutDeltas(point) : point
}

/**
 * Returns the steps that lead from one point to a later one, the oldest first. It returns undefined if one of them is no longer held, or
 * has a delta for other disks than the last one.
 */
export function stepsBetween(fromId: string, to: Point, held: readonly Holding[]): Step[] | undefined {
  const slotsOf = (step?: Step): string | undefined => step?.deltas.map(({ slot }) => slot).join()
  const steps: Step[] = []
  let { id, step } = to
  while (id !== fromId) {
    if (step === undefined || slotsOf(step) !== slotsOf(to.step) || steps.length === DELTAS_MAX)
      return undefined
    steps.unshift(step)
    id = step.after
    step = held.findLast(({ point }) => point.id === id)?.point.step
  }
  return bytesOf(steps.flatMap(({ deltas }) => deltas)) <= 2 * DELTA_BYTES_MAX ? steps : undefined
}

/**
 * Returns the points of a VM that are to be resolved although nobody has asked for them, the oldest first.
 *
 * @param holdings Of one VM, the oldest first.
 */
export function dueToResolve(holdings: readonly Holding[], uptimeMs: number): Point[] {
  const scheduled = holdings.filter(({ point }) => point.cause === 'schedule')
  const due = scheduled.filter((holding, at) => {
    const { keepMs = Infinity, point, role, storedMs } = holding
    if (point.chains === undefined) return false
    const before = scheduled[at - 1]
    // Such a point would keep the deltas of earlier points, with all that was overwritten since, for days.
    if (keepMs > (before?.keepMs ?? Infinity)) return true
    // The next point and a takeover go on from the newest point, so the chains of the others may stay long.
    if (at < scheduled.length - 1) return false
    const deltas = deltasIn(point)
    const isLong = deltas.length >= DELTAS_SOON || bytesOf(deltas) >= DELTA_BYTES_MAX
    const gapMs = storedMs - (before?.storedMs ?? storedMs)
    const isLate = uptimeMs - storedMs > Math.max(LATE_MS, 2 * gapMs)
    return isLong || isLate || (role === 'replica' && bytesToHash(point) >= TAKEOVER_BYTES)
  })
  return due.map(({ point }) => point)
}

/**
 * Tells whether resolving the point `due` in the background may give way to guests. It may not at the holder of a replica, where a
 * takeover would wait for it, nor when that work falls behind, or the newest chains have reached three quarters of their bounds.
 *
 * @param holdings These are the points of its VM, the oldest first.
 */
export function mayResolveSlowly(due: Point, holdings: readonly Holding[], uptimeMs: number): boolean {
  const newest = holdings.findLast(({ point }) => point.cause === 'schedule')
  if (newest === undefined) return true
  if (holdings.some(({ point, storedMs }) => point.id === due.id && uptimeMs - storedMs > BEHIND_MS))
    return false
  const deltas = deltasIn(newest.point)
  return (
    newest.role !== 'replica' && deltas.length < 1.5 * DELTAS_SOON && bytesOf(deltas) < 1.5 * DELTA_BYTES_MAX
  )
}

/** Estimates what resolving a point hashes, by taking each block with data to lie in another chunk. */
function bytesToHash(point: Disks): number {
  const ofDisks = point.disks.map(({ bytes }, slot) =>
    Math.min(bytes, (bytesOf(chainOf(point, slot).slice(1)) / BLOCK_BYTES) * CHUNK_BYTES),
  )
  return ofDisks.reduce((sum, bytes) => sum + bytes, 0)
}
