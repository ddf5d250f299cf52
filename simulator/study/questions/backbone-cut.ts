/** The question `backbone-cut` of `godwit sim`: an uplink that several sites share fails for a while. */
import { follow, hasLeader, isWell, showsAllGone, sitesHaveLeaders } from '../course.ts'
import { backboneOf } from '../lines.ts'
import type { MeasureKey } from '../measures.ts'
import type { Question } from '../question.ts'
import { explainMajority, majorityOf } from '../sides.ts'
import { Traffic } from '../traffic.ts'
import { vmsDown } from '../watch.ts'

const CALM_MS = 1_000
/**
 * The time for which the shared uplink is cut. After `minMs` all connections over it have ended, and a dial has failed
 * for each.
 */
const CUT_MS = { minMs: 16_000, maxMs: 60_000 }
const REPAIR_MS_MAX = 120_000
const MEASURES = [
  'leaderS',
  'sitesS',
  'noticedS',
  'healedS',
  'vmsDown',
  'upPeakKbit',
  'upPeakShare',
] as const satisfies readonly MeasureKey[]

export const BACKBONE_CUT: Question = {
  name: 'backbone-cut',
  title: 'What happens when the backbone fails?',
  about:
    'The line whose failure separates most sites fails, and is repaired once all have noticed. Shows which side keeps the majority, and ' +
    'how long the mesh needs to work there, and as a whole after the repair of an outage that has lasted for hours.',
  target: 'a line, an area or a site',
  measures: MEASURES,
  refuses: (plan, target) => {
    if (plan.sites.length < 2) return 'a single site has no backbone'
    return backboneOf(plan, target) === undefined ? `no line, area or site is called ${target}` : undefined
  },

  run(scene, notes, target) {
    const line = backboneOf(scene.plan, target)
    if (line === undefined) return
    const { network } = scene.cluster
    const traffic = new Traffic(scene)
    scene.rest(CALM_MS)
    const majority = majorityOf(scene)
    notes.moment(`${line.name} fails.`)
    network.isCutLong = true
    network.cutLine(line.name, line.sites, line.alone)
    explainMajority(scene, notes, majority)
    follow(scene, notes, { leaderS: hasLeader, sitesS: sitesHaveLeaders, noticedS: showsAllGone }, CUT_MS)
    notes.figure('vmsDown', vmsDown(scene).length)
    notes.moment(`${line.name} is repaired.`)
    network.healLine(line.name)
    network.isCutLong = false
    follow(scene, notes, { healedS: isWell }, { maxMs: REPAIR_MS_MAX })
    traffic.note(notes, MEASURES)
  },
}
