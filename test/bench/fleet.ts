/** Rollouts of fleets: under faults and at scale in the simulator, and one update with real peers. */
import { findMeans } from '../lab/link.ts'
import type { Bench, Options, Row } from './bench.ts'
import { real } from './fleet/real.ts'
import { broken, comeBack, limited, log, seeds, wave } from './fleet/simulated.ts'

const CASES: Readonly<Record<string, (options: Options) => Promise<Row[]> | Row[]>> = {
  seeds,
  broken,
  wave,
  return: comeBack,
  log,
  limited,
  real,
}

export const fleet: Bench = async (options) => {
  const { only, print, quick } = options
  // Real peers take more than a minute.
  const chosen = Object.entries(CASES).filter(([name]) =>
    only === undefined ? !quick || name !== 'real' : name.startsWith(only),
  )
  const { kind, why } = findMeans()
  const rows: Row[] = []
  for (const [name, run] of chosen) {
    if (name === 'real' && kind === 'loopback')
      return { rows, note: `real peers do not run here: ${why}`, impossible: true }
    print(name)
    rows.push(...(await run(options)))
  }
  return {
    rows,
    note: `${chosen.length} of the cases ${Object.keys(CASES).join(', ')}; real: netns+${kind}, TCG; the others are simulated`,
  }
}
