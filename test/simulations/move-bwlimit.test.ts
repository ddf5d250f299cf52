/** `vm move --bwlimit` limits what the destination receives, from all sources together. */
import test from 'ava'
import type { JobView } from '../../node/rpc/views.ts'
import { Mesh } from '../node/mesh.ts'

/** The image's 24 chunks of noise take 12 s at this rate. */
const BYTES_PER_S = 8_000

test('a move with --bwlimit is as slow as that rate, and one without is faster', (t) => {
  const mesh = new Mesh()
  const moved = (name: string, to: string, more: { readonly bwlimit?: number }): JobView => {
    mesh.running(name, 'aa-1')
    const job = mesh.move('aa-1', name, to, more)
    mesh.until(`${name} has moved`, () => mesh.job('aa-1', job)?.state === 'done', 60_000)
    return mesh.job('aa-1', job) as JobView
  }
  t.true(rateOf(moved('free', 'bb-1', {})) > 4 * BYTES_PER_S)
  // The second peer of the destination's site also finds the image at the first.
  const held = rateOf(moved('held', 'bb-2', { bwlimit: BYTES_PER_S }))
  t.true(held < 1.1 * BYTES_PER_S, `${held} bytes a second`)
})

const rateOf = ({ wireBytes, startedAt, endedAt }: JobView): number =>
  (wireBytes * 1_000) / (Date.parse(endedAt ?? '') - Date.parse(startedAt))
