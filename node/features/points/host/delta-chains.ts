/**
 * Manages the chains of deltas in scheduled points, and decides when a holder resolves them into images
 * (docs/internals/decisions/0030-deltas.md). The functions are pure.
 *
 * Each holder has chains of its own: the host of a VM begins a new chain at each merge, and the holder of a replica
 * whenever it has resolved a point. The holders exchange only steps, which are the deltas from one point to the next.
 *
 * Points go on while a merge hashes, and their deltas then follow the merge's image in the new chain.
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

/**
 * The number of deltas at which a recovery point has its deltas hashed into whole images. It is half of the limit, so
 * that later points can extend the chains of deltas while the hashing runs.
 */
const DELTAS_SOON = DELTAS_MAX / 2
/**
 * The amount of unhashed data at which a replica's deltas are hashed into whole images, because a takeover must wait
 * for that work. Hashing this much takes about a minute on two slow cores.
 */
const TAKEOVER_BYTES = 4 * 1024 ** 3
/**
 * The minimum age at which the newest recovery point has its deltas hashed into whole images because its successor is
 * late. A late successor may mean that the VM's host is lost.
 */
const LATE_MS = 60_000
/**
 * The hashing of deltas into whole images (resolving) counts as behind if a recovery point is still due for it at this
 * age. Each VM has a point to resolve every hour, so other VMs may then not get their turn.
 */
const BEHIND_MS = 900_000
/**
 * The time for which a recovery point that has whole images also keeps its step, the deltas since the previous point.
 * After that time, most points between two longer-lived points have expired with their steps anyway.
 */
const STEP_KEEP_MS = 3_600_000

/** Returns the base image of a disk, followed by the deltas on top of it, if there are any. */
export function chainOf({ chains, disks }: Disks, slot: number): DiskState {
  const chain = chains?.[slot] ?? []
  return chain.length > 0 ? chain : disks.slice(slot, slot + 1)
}

const deltasIn = ({ chains = [] }: Disks): DiskImage[] => chains.flatMap((chain) => chain.slice(1))
const bytesOf = (deltas: DiskState): number => deltas.reduce((sum, { bytes }) => sum + bytes, 0)

/**
 * Returns whether a recovery point's chains (for each disk, an image and the deltas on it) can take another delta for
 * each disk without exceeding their limits.
 */
export function hasRoomForStep(point: Disks): boolean {
  const deltas = deltasIn(point)
  return deltas.length + point.disks.length <= DELTAS_MAX && bytesOf(deltas) <= 2 * DELTA_BYTES_MAX
}

/**
 * Returns each disk's chain (a base image and its deltas) after the deltas of one more recovery point are appended.
 *
 * @param bases For each slot, an earlier image of the disk at which its chain can begin again.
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

/**
 * Shortens a disk's chain of deltas, so that it begins at the image `base`. A chain with fewer than `earlierDeltas`
 * deltas already begins at a newer image, and stays unchanged.
 */
function shortened(chain: DiskState, base: ChainBase | undefined): DiskState {
  if (base === undefined || base.earlierDeltas >= chain.length) return chain
  return [{ image: base.image, bytes: base.bytes }, ...chain.slice(chain.length - base.earlierDeltas)]
}

/**
 * Returns the images of a recovery point that a peer which holds the recovery point `earlier` must download. `like`
 * names the most similar image that the peer has.
 */
export function imagesToFetch(
  point: Point,
  earlier: Point | undefined,
): (DiskImage & { like?: ImageId | undefined })[] {
  const held = new Set(earlier?.chains?.flat().map(({ image }) => image))
  const deltas = new Set([...deltasIn(point), ...(point.step?.deltas ?? [])].map(({ image }) => image))
  const likeOf = (image: ImageId): ImageId | undefined => {
    // A delta resembles no other image. It gets the blank image as `like`, because an image without `like` would be
    // announced in the DHT.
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
 * Replaces the delta chains of the recovery point `resolved` with the images that were computed from them, either in
 * that point or in a later point. Returns the same object if no chain of `point` continues a chain of `resolved`.
 */
export function rebased(point: Point, resolved: Point, images: DiskState): Point {
  const { chains = [], ...rest } = point
  // The recovery point whose deltas were hashed into images is matched by id, because its chains of deltas may have
  // been shortened during the hashing.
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

/**
 * Drops a recovery point's step (its deltas since the previous point) after STEP_KEEP_MS, if the point has whole
 * images. The step is kept at first for the holders of replicas, but it stores the point's changes a second time.
 */
export function withoutOldStep(point: Point, ageMs: number): Point {
  const isUnused = point.step !== undefined && point.chains === undefined && ageMs > STEP_KEEP_MS
  return isUnused ? withoutDeltas(point) : point
}

/**
 * Returns the steps (the deltas between consecutive recovery points) that lead from one point to a later point, the
 * oldest first. Returns `undefined` if a step is not held any more, or covers other disks than the last step.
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
 * Returns the points of a VM whose deltas should be hashed into whole images in the background, the oldest first.
 *
 * @param holdings The points of one VM, the oldest first.
 */
export function dueToResolve(holdings: readonly Holding[], uptimeMs: number): Point[] {
  const scheduled = holdings.filter(({ point }) => point.cause === 'schedule')
  const due = scheduled.filter((holding, at) => {
    const { keepMs = Infinity, point, role, storedMs } = holding
    if (point.chains === undefined) return false
    const before = scheduled[at - 1]
    // A recovery point with a longer lifetime than its predecessor has its deltas hashed into whole images. Otherwise
    // it would keep the deltas of earlier points for days, including data that was overwritten since.
    if (keepMs > (before?.keepMs ?? Infinity)) return true
    // The next recovery point and a takeover continue from the newest point, so the delta chains of older points may
    // stay long.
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
 * Returns whether the point `due` may be resolved at low priority, in favour of guests. That is not allowed for a
 * replica, because a takeover would wait for it. Nor is it allowed when the resolving falls behind, or when the newest
 * chains have reached three quarters of their limits.
 *
 * @param holdings The points of the same VM, the oldest first.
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

/**
 * Estimates the bytes that must be hashed to turn a recovery point's deltas into images, assuming that each changed
 * block lies in a different chunk.
 */
function bytesToHash(point: Disks): number {
  const ofDisks = point.disks.map(({ bytes }, slot) =>
    Math.min(bytes, (bytesOf(chainOf(point, slot).slice(1)) / BLOCK_BYTES) * CHUNK_BYTES),
  )
  return ofDisks.reduce((sum, bytes) => sum + bytes, 0)
}
