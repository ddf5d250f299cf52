/** The question `failover` of `godwit sim`: a host loses power, and returns later. */
import { outage, OUTAGE_MEASURES } from '../outage.ts'
import type { Question } from '../question.ts'
import { whyNoTarget } from '../victims.ts'

export const FAILOVER: Question = {
  name: 'failover',
  title: 'How long does failover take on my links?',
  about:
    'A host with VMs loses power without notice, and returns when everybody has noticed. Shows how long each protected VM is down and ' +
    'what it loses, which VMs wait, and when another peer leads.',
  target: 'a host such as hq/2, a site, or leader for the host that leads the mesh',
  refuses: (plan, target) => whyNoTarget(plan, target, true),
  measures: OUTAGE_MEASURES,
  stopsLeadersOfSites: true,
  run: (scene, notes, target) => outage(scene, notes, 'host', target),
}
