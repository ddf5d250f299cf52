/** How hard memory is compressed, by the link. */
import test from 'ava'
import { levelFor } from '../../../migration/live/effort.ts'

test('a link that waits for the codec gets less work, and a slow one more until a pause is near', (t) => {
  const level = (mbit: number, isLimiting: boolean, isPauseNear = false): number =>
    levelFor({ bytesPerMs: mbit * 125, isLimiting, isPauseNear })
  t.deepEqual([level(400, false), level(400, true)], [1, 3])
  t.deepEqual([level(20, false), level(20, true), level(20, true, true)], [3, 8, 3])
})
