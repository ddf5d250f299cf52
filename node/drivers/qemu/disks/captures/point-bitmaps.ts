/**
 * The bitmaps from which the deltas of scheduled recovery points are made. They note blocks of 4 KiB, and exist only in QEMU's memory:
 *
 *   godwit-point-<id>          what was written since the moment of that point
 *   godwit-point-<id>-merged   the same, and the overlay was frozen for a merge after that moment
 *   godwit-delta               a disabled copy of the previous point's bitmap, which each capture fills again for NBD
 *
 * Invariant: the bitmap of a point is never disabled, so it is right however a capture ends. A capture removes all but the one that it
 * continues from. Without that one, as after a restart of the guest, the capture computes the ids of the chunks.
 */
import { BLOCK_BYTES } from '../../../../../storage/images/fingerprint.ts'
import type { Series } from '../../../moment.ts'
import { type Action, bitmapAction, type DiskNode, mergeAction } from './dirty-bitmaps.ts'

const POINT = 'godwit-point-'
const MERGED = '-merged'
export const DELTA = 'godwit-delta'
export const FINE = { granularity: BLOCK_BYTES }

/** The bitmap with the changes of a disk since the previous point. */
export type PointBitmap = { readonly name: string; readonly isMerged: boolean }

export function previousBitmap(top: DiskNode, slot: number, { after }: Series): PointBitmap | undefined {
  if (after === undefined || after.disks[slot]?.bytes !== top.image['virtual-size']) return undefined
  const { name } = top['dirty-bitmaps'].find((each) => each.name.startsWith(POINT + after.id)) ?? {}
  return name === undefined ? undefined : { name, isMerged: name.endsWith(MERGED) }
}

/** These actions go before the moment of the point is fixed, so that a write in between counts as a change since. */
export function beginningPoint(top: DiskNode, previous: PointBitmap | undefined, { id }: Series): Action[] {
  const node = top['node-name']
  const unused = top['dirty-bitmaps'].filter(({ name }) => name.startsWith(POINT) && name !== previous?.name)
  return [
    ...unused.map(({ name }) => bitmapAction('remove', node, name)),
    bitmapAction('add', node, POINT + id, FINE),
  ]
}

/** These actions go after the moment, so that the copy has every write before it. */
export function copyingChanges(top: DiskNode, { name }: PointBitmap): Action[] {
  const node = top['node-name']
  const emptying = top['dirty-bitmaps'].some((each) => each.name === DELTA)
    ? bitmapAction('clear', node, DELTA)
    : bitmapAction('add', node, DELTA, { ...FINE, disabled: true })
  return [emptying, mergeAction(node, DELTA, [name])]
}

/** The name that a bitmap gets on the new top overlay of a merge, or undefined if it is not that of a point. */
export function nameAfterFreeze(name: string): string | undefined {
  if (!name.startsWith(POINT)) return undefined
  return name.endsWith(MERGED) ? name : name + MERGED
}
