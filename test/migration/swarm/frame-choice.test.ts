/** A download inside a site asks for raw chunks only where they arrive sooner. */
import test from 'ava'
import { FrameChoice } from '../../../migration/swarm/frame-choice.ts'

const CHUNK = 256 * 1024
/** The source compresses 150 MB in a second, to 0.4 of their size, and sends 500 MB without compression. */
const CPU_BYTES_PER_MS = { compressed: 150_000, raw: 500_000 }

/** Returns the share of a minute in which chunks were raw. */
function rawShare(linkMbit: number, slowdown = 1): number {
  const choice = new FrameChoice()
  let rawMs = 0
  for (let nowMs = 0; nowMs < 60_000;) {
    const wireBytes = choice.isRaw ? CHUNK : 0.4 * CHUNK
    const tookMs = Math.max(
      wireBytes / (linkMbit * 125),
      (slowdown * CHUNK) / CPU_BYTES_PER_MS[choice.isRaw ? 'raw' : 'compressed'],
    )
    if (choice.isRaw) rawMs += tookMs
    choice.received((nowMs += tookMs), wireBytes, CHUNK)
  }
  return rawMs / 60_000
}

test('a slow link gets raw chunks for one trial at most', (t) => {
  t.deepEqual([rawShare(2), rawShare(20)], [0, 0])
  t.true(rawShare(100) < 0.01)
})

test('a link that compression outruns gets raw chunks only for trials', (t) => {
  t.true(rawShare(1_000) < 0.08)
})

test('a link that outruns compression gets raw chunks', (t) => {
  t.true(rawShare(10_000) > 0.9)
  t.true(rawShare(1_000, 10) > 0.9, 'with a slow CPU')
})
