/**
 * Orders backups by a hybrid logical clock. A backup's *position* is its date, raised above the positions of the
 * backups that it follows. With correct clocks the position equals the date. The functions are pure.
 */
import { comparePoints, type Point } from '../../protocols/points.ts'

type Ordered = { readonly point: Point; readonly position?: number | undefined }

/** Returns the backups in order, the oldest first. */
export const inOrder = <T extends Ordered>(backups: readonly T[]): T[] =>
  withPositions(backups).map(({ backup }) => backup)

/**
 * Returns the position, in the order of backups, of a recovery point that was captured after all the `earlier` backups
 * were written.
 */
export const positionAfter = (earlier: readonly Ordered[], { atMs }: Point): number =>
  Math.max(atMs, (withPositions(earlier).at(-1)?.position ?? 0) + 1)

/**
 * Sorts backups by position, which is their time on a hybrid logical clock. A backup whose record has no position
 * follows the previous recovery point of its VM.
 */
function withPositions<T extends Ordered>(backups: readonly T[]): { backup: T; position: number }[] {
  const previous = new Map<string, number>()
  return backups
    .toSorted((a, b) => comparePoints(a.point, b.point) || a.point.atMs - b.point.atMs)
    .map((backup) => {
      const { atMs, vm } = backup.point
      const position = backup.position ?? Math.max(atMs, (previous.get(vm) ?? 0) + 1)
      previous.set(vm, position)
      return { backup, position }
    })
    .sort((a, b) => a.position - b.position)
}
