/** The level of zstd for the batches of a move, by the speeds of the link and of the source. */
import test from 'ava'
import { LinkRate } from '../../../migration/block-dedup/cost-benefit.ts'
import { DeltaPace } from '../../../migration/block-dedup/delta-pace.ts'
import { SWARM_PART_BYTES } from '../../../protocols/limits.ts'

const MIB = 1024 ** 2

/** The levels of five batches of 16 MiB. As in a download, each is requested when the first part of the one before arrives. */
function levelsOf({ mbit, wireMiB, usualMs }: Record<'mbit' | 'wireMiB' | 'usualMs', number>): string {
  const rate = new LinkRate()
  const pace = new DeltaPace(rate)
  const partMs = SWARM_PART_BYTES / (mbit * 125)
  let levels = ''
  let level = pace.level
  let askedMs = 0
  let nowMs = 0
  for (let batch = 0; batch < 5; batch++) {
    levels += level
    nowMs = Math.max(nowMs, askedMs + usualMs * (level === 9 ? 3 : 1)) + partMs
    pace.answered({ atMs: askedMs, level, literalBytes: 16 * MIB }, wireMiB * MIB, nowMs)
    rate.addPart(true, SWARM_PART_BYTES, nowMs)
    ;[level, askedMs] = [pace.level, nowMs]
    for (let sent = SWARM_PART_BYTES; sent < wireMiB * MIB; sent += SWARM_PART_BYTES)
      rate.addPart(false, SWARM_PART_BYTES, (nowMs += partMs))
  }
  return levels
}

for (const [what, terms, levels] of [
  ['a quick source on a slow link', { mbit: 20, wireMiB: 4, usualMs: 100 }, '33999'],
  ['a busy source on that link', { mbit: 20, wireMiB: 4, usualMs: 2_000 }, '33333'],
  ['a busy source on a much slower link', { mbit: 2, wireMiB: 4, usualMs: 2_000 }, '33999'],
  ['blocks that leave the link little to do', { mbit: 20, wireMiB: 1, usualMs: 100 }, '33333'],
] as const)
  test(`${what}: levels ${levels}`, (t) => void t.is(levelsOf(terms), levels))
