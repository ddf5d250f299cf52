/** How much work memory gets, by the link. */
import test from 'ava'
import { CodecPace, effortFor } from '../../../migration/live/effort.ts'

const FAR = { quickestTripMs: 80, isDestinationBehind: false, isPauseNear: false, hardMsPerByte: 1e-4 }

test('a link that waits for the codec gets less work, and a slow one more until a pause is near', (t) => {
  const level = (mbit: number, isLimiting: boolean, isPauseNear = false): number =>
    effortFor({ ...FAR, bytesPerMs: mbit * 125, isLimiting, isPauseNear }).level
  t.deepEqual([level(400, false), level(400, true)], [1, 3])
  t.deepEqual([level(20, false), level(20, true), level(20, true, true)], [3, 8, 3])
})

test('the hard level is used only by a host that is much faster at it than the link', (t) => {
  const level = (mbit: number, usedLevel: number, ms: number): number => {
    const pace = new CodecPace()
    for (let piece = 0; piece < 20; piece++) pace.add(usedLevel, ms, 150_000)
    const { hardMsPerByte } = pace
    return effortFor({ ...FAR, bytesPerMs: mbit * 125, isLimiting: true, hardMsPerByte }).level
  }
  // At 20 Mbit/s the link needs 60 ms for such a piece.
  t.deepEqual([level(20, 3, 10), level(20, 3, 20), level(5, 3, 20)], [8, 3, 8])
  t.deepEqual([level(20, 8, 20), level(20, 8, 40)], [8, 3])
  t.is(new CodecPace().hardMsPerByte, Infinity)
})

test('pages are searched in images, unless a LAN waits for either host', (t) => {
  const looksUp = (quickestTripMs: number, isLimiting: boolean, isDestinationBehind: boolean): boolean =>
    effortFor({ ...FAR, bytesPerMs: 10_000, quickestTripMs, isLimiting, isDestinationBehind }).looksUp
  t.deepEqual(
    [looksUp(2, false, false), looksUp(2, true, true), looksUp(2, true, false)],
    [false, false, true],
  )
  // Also before anything was measured.
  for (const tripMs of [20, Infinity]) t.true(looksUp(tripMs, false, false) && looksUp(tripMs, true, true))
})
