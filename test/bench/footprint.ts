/** What an idle peer costs its host. Each part (footprint/) measures in a setting of its own; `--case` selects parts by name. */
import type { Bench } from './bench.ts'
import { HISTORY, historySize } from './footprint/history.ts'
import { HOST, HOST_BESIDE_RELEASE, hostBesideRelease, idleHost } from './footprint/host.ts'
import { LONE_PEER, lonePeer } from './footprint/lone-peer.ts'
import { EIGHT_SITES, eightSites, THREE_SITES, threeSites } from './footprint/real-traffic.ts'
import {
  FORTY_SITES,
  fortySites,
  FOUR_HUNDRED_SITES,
  fourHundredSites,
} from './footprint/simulated-traffic.ts'

type Part = {
  readonly name: string
  readonly run: Bench
  /** Left out by `--quick`, unless `--case` names it. */
  readonly isSlow?: true
}

const PARTS: readonly Part[] = [
  { name: LONE_PEER, run: lonePeer },
  { name: HOST, run: idleHost, isSlow: true },
  { name: HOST_BESIDE_RELEASE, run: hostBesideRelease, isSlow: true },
  { name: HISTORY, run: historySize, isSlow: true },
  { name: THREE_SITES, run: threeSites, isSlow: true },
  { name: EIGHT_SITES, run: eightSites, isSlow: true },
  { name: FORTY_SITES, run: fortySites, isSlow: true },
  { name: FOUR_HUNDRED_SITES, run: fourHundredSites, isSlow: true },
]

export const footprint: Bench = async (options) => {
  const { only = '', quick } = options
  const runs = []
  for (const { isSlow, name, run } of PARTS)
    if (name.startsWith(only) && !(quick && isSlow && only === '')) runs.push(await run(options))
  return {
    rows: runs.flatMap(({ rows }) => rows),
    note: runs.map(({ note }) => note).join('; '),
    ...(runs.some(({ impossible }) => impossible) && { impossible: true }),
  }
}
