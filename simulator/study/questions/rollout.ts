/**
 * The question `rollout` of `godwit sim`: a broken and a good revision of a fleet are rolled out while a tenth of the
 * sites are cut off.
 */
import { listed } from '../../../node/base/text.ts'
import type { MeasureKey } from '../measures.ts'
import { LONG_RUNS, type Question } from '../question.ts'
import { Rollouts } from '../rollouts.ts'
import { Traffic } from '../traffic.ts'

const MEASURES = [
  'rolloutS',
  'brokenSites',
  'withdrawnS',
  'waveS',
  'returnS',
  'upPeakKbit',
] as const satisfies readonly MeasureKey[]

export const ROLLOUT: Question = {
  name: 'rollout',
  title: 'How does a new revision reach all sites, and how far does a broken one get?',
  about:
    'A fleet has a small VM at every site, and a tenth of the sites are cut off. A broken revision goes out, then a good one, during ' +
    "which the mesh's leader loses power. Then the sites return.",
  runs: LONG_RUNS,
  measures: MEASURES,
  refuses: ({ sites }) => (sites.length < 3 ? 'it needs three sites' : undefined),

  run(scene, notes) {
    const rollouts = new Rollouts(scene)
    const traffic = new Traffic(scene)
    notes.moment('The first revision is published.')
    rollouts.publish({ update: { waves: ['100%'] } })
    rollouts.finish()
    rollouts.cutOffTenth()
    notes.moment(`A broken revision is published. Cut off: ${listed(rollouts.away)}.`)
    const broken = rollouts.publishBroken()
    notes.figure('brokenSites', broken.sites)
    notes.time('withdrawnS', broken.ms)
    notes.moment(
      "A good revision is published. The mesh's leader loses power when the first wave has passed.",
    )
    const startMs = scene.world.nowMs
    notes.time('waveS', rollouts.publishAndKillLeader())
    notes.time('rolloutS', rollouts.finish() === undefined ? undefined : scene.world.nowMs - startMs)
    notes.moment('The sites that were cut off return.')
    notes.time('returnS', rollouts.reconnect())
    rollouts.finish()
    traffic.note(notes, MEASURES)
    notes.finding(
      'The images have a few KiB, and checks have 5 s to pass and 2 s to hold. Add what image-to-all says of your image, ' +
        'and for each wave your window, boot and bake.',
    )
  },
}
