/** The speed of a link, from the times at which the frames of its test were read. */
import test from 'ava'
import { speedOf } from '../../protocols/speed/speed-test.ts'

/** The link carries 200 frames of 10,000 bytes, one every 10 ms. `readAt` turns the time on an idle host into that on a busy one. */
const speedWith = (readAt: (ms: number) => number): number | undefined =>
  speedOf(Array.from({ length: 200 }, (_, nth) => ({ atMs: readAt(10 * nth), bytes: 10_000 * (nth + 1) })))

for (const [what, readAt] of [
  ['idle hosts', (ms: number) => ms],
  ['a sender that stands still for a second', (ms: number) => (ms < 1_300 ? ms : ms + 1_000)],
  ['a receiver that reads late, and then all at once', (ms: number) => (ms > 900 && ms < 1_300 ? 1_300 : ms)],
] as const)
  test(`the link's rate is found with ${what}`, (t) => void t.is(speedWith(readAt), 1_000_000))

test('one frame has no speed', (t) => void t.is(speedOf([{ atMs: 1, bytes: 1 }]), undefined))
