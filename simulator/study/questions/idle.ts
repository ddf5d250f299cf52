/** Nothing happens: what the mesh costs the links. */
import { PURPOSES } from '../../../protocols/traffic.ts'
import { type MeasureKey, monthKeyOf } from '../measures.ts'
import type { Question } from '../question.ts'
import { Traffic } from '../traffic.ts'
import { meshLeader } from '../watch.ts'

/** Reports of load are some seconds apart, and probes go round all peers. */
const IDLE_MS = 30_000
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
  about:
    'Nothing happens for half a minute. Shows what each site sends and receives, on average and at most.',
  measures: MEASURES,

  run(scene, notes) {
    const traffic = new Traffic(scene)
    scene.run(IDLE_MS)
    traffic.note(notes, MEASURES)
    const { busiest, ownKbit } = traffic.explained()
    notes.finding(
      `Of what a typical site sends, ${Math.round(ownKbit)} kbit/s are pings that keep its connections to other sites open.`,
      'connections',
    )
    const peers = scene.cluster.hostsOf(busiest).length
    if (peers > 1)
      notes.finding(
        `${busiest} sends most, because each of its ${peers} peers has connections of its own to other sites.`,
        'busiest by peers',
      )
    else if (meshLeader(scene)?.terms.site === busiest)
      notes.finding(
        `With seed ${scene.world.seed}, ${busiest} sends most, because its peer leads the mesh and writes to all voters.`,
        'busiest by leader',
      )
  },
}
