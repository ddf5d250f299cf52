/** The question `site-loss`: a whole site loses power, and returns later. */
import { outage, OUTAGE_MEASURES } from '../outage.ts'
import type { Question } from '../question.ts'
import { whyNoTarget } from '../victims.ts'

export const SITE_LOSS: Question = {
  name: 'site-loss',
  title: 'What happens when a whole site fails?',
  about:
    'A site with VMs loses power, and returns when everybody has noticed. Shows how long each protected VM is down until it is recovered ' +
    'at another site, and what it loses.',
  target: 'a site, or leader for the one that leads the mesh',
  measures: OUTAGE_MEASURES,
  refuses: (plan, target) => whyNoTarget(plan, target, false),
  run: (scene, notes, target) => outage(scene, notes, 'site', target),
}
