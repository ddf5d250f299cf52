/**
 * Manages the dirty bitmaps from which the deltas of scheduled recovery points are made. They track blocks of 4 KiB,
 * and exist only in QEMU's memory:
 *
 *   godwit-point-<id>             what was written since the moment of that point
 *   godwit-point-<id>-merged<n>   the same, and the overlay was frozen for a merge n points ago. No chain begins at that merge yet
 *   godwit-delta                  a disabled copy of the previous point's bitmap, which each capture fills again for NBD
 *
 * Invariant: the bitmap of a point is never disabled, so it is right however a capture ends. A capture removes all
 * point bitmaps except the previous point's. Without that bitmap, as after a restart of the guest, the capture computes
 * the ids of the chunks.
 */
import { BLOCK_BYTES } from '../../../../../storage/images/fingerprint.ts'
import type { Series } from '../../../moment.ts'
import { type Action, bitmapAction, type DiskNode, mergeAction } from './dirty-bitmaps.ts'

const POINT = 'godwit-point-'
const MERGED = '-merged'
export const DELTA = 'godwit-delta'
export const FINE = { granularity: BLOCK_BYTES }

/** The dirty bitmap with the changes of a disk since the previous recovery point. */
export type PointBitmap = {
  readonly name: string
  /**
   * The number of recovery points made since the overlay was frozen to be merged into its backing file. It is undefined
   * once a chain of deltas (the changed blocks of successive points) begins at that merge.
   */
  readonly pointsSinceFreeze: number | undefined
}

export function previousBitmap(top: DiskNode, slot: number, { after }: Series): PointBitmap | undefined {
  if (after === undefined || after.disks[slot]?.bytes !== top.image['virtual-size']) return undefined
  const { name } = top['dirty-bitmaps'].find((each) => each.name.startsWith(POINT + after.id)) ?? {}
  if (name === undefined) return undefined
  const count = name.split(MERGED)[1]
  return { name, pointsSinceFreeze: count === undefined ? undefined : Number(count) }
}

/**
 * Returns the actions that create a new recovery point's dirty bitmap and remove unused bitmaps. They run before the
 * point in time is fixed, so that a write in between counts as a later change.
 * @param isSealing Whether the frozen overlay's image is still being made. If so, only a later recovery point can begin
 * a chain of deltas at that image.
 */
export function beginningPoint(
  top: DiskNode,
  previous: PointBitmap | undefined,
  { id }: Series,
  isSealing: boolean,
): Action[] {
  const count = isSealing ? previous?.pointsSinceFreeze : undefined
  const node = top['node-name']
  const unused = top['dirty-bitmaps'].filter(({ name }) => name.startsWith(POINT) && name !== previous?.name)
  return [
    ...unused.map(({ name }) => bitmapAction('remove', node, name)),
    bitmapAction('add', node, POINT + id + (count === undefined ? '' : MERGED + (count + 1)), FINE),
  ]
}

/**
 * Returns the QMP actions that copy the previous recovery point's dirty bitmap to the bitmap DELTA. They run after the
 * point in time is fixed, so that the copy has every earlier write.
 */
export function copyingChanges(top: DiskNode, { name }: PointBitmap): Action[] {
  const node = top['node-name']
  const emptying = top['dirty-bitmaps'].some((each) => each.name === DELTA)
    ? bitmapAction('clear', node, DELTA)
    : bitmapAction('add', node, DELTA, { ...FINE, disabled: true })
  return [emptying, mergeAction(node, DELTA, [name])]
}

/**
 * Returns the name that a recovery point's dirty bitmap gets on the new top overlay when the old overlay is frozen for
 * a merge, or undefined for any other bitmap.
 */
export function nameAfterFreeze(name: string): string | undefined {
  if (!name.startsWith(POINT)) return undefined
  return `${name.split(MERGED)[0]}${MERGED}0`
}
