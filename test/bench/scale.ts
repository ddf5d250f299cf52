/** Real peers at the sizes that the limits admit, and at a tenth of each. Records and indexes are seeded. `--case` selects parts by name. */
import type { Bench, Row } from './bench.ts'
import { GUESTS, manyGuests } from './scale/guests.ts'
import { LISTS, manyVms } from './scale/lists.ts'
import { manyPoints, POINTS } from './scale/points.ts'
import { largeRepository, REPOSITORY } from './scale/repository.ts'
import { SOAK, soak } from './scale/soak.ts'

const PARTS = [
  { name: REPOSITORY, run: largeRepository },
  { name: POINTS, run: manyPoints },
  { name: GUESTS, run: manyGuests },
  { name: LISTS, run: manyVms },
  { name: SOAK, run: soak },
] as const

export const scale: Bench = async ({ only = '', print, quick }) => {
  const rows: Row[] = []
  for (const { name, run } of PARTS)
    if (name.startsWith(only)) rows.push(...(await run(quick ? [0.1] : [0.1, 1], print)))
  const note = `${quick ? 'only a tenth of each size; ' : ''}a turn is the longest delay of a timer of 20 ms in the peer, by the clock`
  return { rows, note }
}
