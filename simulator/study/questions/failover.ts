/** The host that leads the mesh dies, and returns later. */
import type { MeasureKey } from '../measures.ts'
import { outage } from '../outage.ts'
import type { Question } from '../question.ts'
import { Traffic } from '../traffic.ts'
import { meshLeader } from '../watch.ts'

const CALM_MS = 2_000
const MEASURES = [
  'leaderS',
  'sitesS',
  'noticedS',
  'vmsDown',
  'vmsBackS',
  'healedS',
  'upPeakKbit',
] as const satisfies readonly MeasureKey[]

export const FAILOVER: Question = {
  name: 'failover',
  title: 'How long does failover take on my links?',
  about:
    'The host that leads the mesh loses power without notice, and returns when everybody has noticed. Shows when another peer leads, and ' +
    'which VMs are down meanwhile.',
  measures: MEASURES,
  stopsLeadersOfSites: true,

  run(scene, notes) {
    const traffic = new Traffic(scene)
    scene.rest(CALM_MS)
    const leader = meshLeader(scene)
    if (leader === undefined) return
    outage(scene, notes, [leader], leader.terms.name)
    traffic.note(notes, MEASURES)
  },
}
