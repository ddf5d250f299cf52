/** What an idle peer costs its host. Each part (footprint/) measures in a setting of its own; `--case` selects parts by name. */
import type { Bench } from './bench.ts'
import { HISTORY, historySize } from './footprint/history.ts'
import { LONE_PEER, lonePeer } from './footprint/lone-peer.ts'

type Part = {
  readonly name: string
  readonly run: Bench
  /** Left out by `--quick`. */
  readonly isSlow?: true
}

const PARTS: readonly Part[] = [
  { name: LONE_PEER, run: lonePeer },
  { name: HISTORY, run: historySize, isSlow: true },
]

export const footprint: Bench = async (options) => {
  const { only = '', quick } = options
  const runs = []
  for (const { isSlow, name, run } of PARTS)
    if (name.startsWith(only) && !(quick && isSlow)) runs.push(await run(options))
  return {
    rows: runs.flatMap(({ rows }) => rows),
    note: runs.map(({ note }) => note).join('; '),
    ...(runs.some(({ impossible }) => impossible) && { impossible: true }),
  }
}
