/** The question `idle`: measures the traffic of a mesh in which nothing happens. */
import { PURPOSES } from '../../../protocols/traffic.ts'
import { type MeasureKey, monthKeyOf } from '../measures.ts'
import type { Question } from '../question.ts'
import { Traffic } from '../traffic.ts'
import { meshLeader } from '../watch.ts'
import { KEEP_ALIVE_MS } from '../../../protocols/limits.ts'

/** The wait before the measurement, so that the leader has all answers from the peers that have just started. */
const SETTLED_MS = 30_000
/** The duration of the measurement, in which each standing connection is pinged once. */
const IDLE_MS = KEEP_ALIVE_MS
const MEASURES = [
  'upTypicalKbit',
  'upBusiestKbit',
  'downBusiestKbit',
  'monthMB',
  ...PURPOSES.map(monthKeyOf),
  'busiestMonthMB',
  'upPeakKbit',
  'upPeakShare',
] as const satisfies readonly MeasureKey[]

export const IDLE: Question = {
  name: 'idle',
  title: 'What does an idle mesh cost?',
  about: 'Nothing happens for two minutes. Shows what each site sends and receives, on average and at most.',
  measures: MEASURES,

  run(scene, notes) {
    scene.rest(SETTLED_MS)
    const traffic = new Traffic(scene)
    scene.run(IDLE_MS)
    traffic.note(notes, MEASURES)
    const busiest = traffic.busiest()
    if (meshLeader(scene)?.terms.site === busiest)
      notes.finding(
        `With seed ${scene.world.seed}, ${busiest} sends most, because its peer leads the mesh and writes to all voters.`,
        'busiest by leader',
      )
  },
}
