/** Operations that publish revisions of fleets, and that show and steer their rollouts. */
import { z } from 'zod'
import { SITE_STATES, type SiteFleetState } from '../../../protocols/fleets.ts'
import { HOLDERS_TRIED_MAX, REVISION_BYTES_MAX, REVISION_PART_BYTES } from '../../../protocols/limits.ts'
import { CONTACTS } from '../../state/fleets/fleet-judge.ts'
import { flag, IMAGE_ID, listOf, named, type Rows, typedName } from './row.ts'
import { causeView } from '../cause-view.ts'

const number = z
  .int()
  .min(0)
  .max(2 ** 32)
const names = z.array(z.string())
const file = z.strictObject({
  image: z.string().regex(IMAGE_ID),
  bytes: z.int().min(1).max(REVISION_BYTES_MAX),
})
const base = z.strictObject({ newest: number, stable: number, candidate: number })
const inProject = named.extend({ project: typedName })

const fleetView = z.object({
  name: z.string(),
  project: z.string(),
  state: z
    .enum(['stable', 'rolling', 'paused', 'stalled', 'failed', 'withdrawn'])
    .describe('of its newest revision'),
  why: z.string(),
  awaitsPromotion: z
    .boolean()
    .optional()
    .describe('no boot was seen in the first wave, so an operator has to promote it'),
  since: z.string().nullable().describe('when the leader has paused or withdrawn it'),
  stable: number.nullable(),
  candidate: number.nullable().describe('the revision that is being rolled out'),
  wave: number.nullable().describe('waves up to this one are open'),
  waves: number.nullable(),
  total: number.describe('sites'),
  updated: number.describe('sites that run the candidate, or without one the stable revision'),
  failed: number.describe('sites that are failed or stuck now; `why` names those of a withdrawn revision'),
  away: number.describe('sites whose contact is not `reachable`'),
  ageMs: z.number(),
  stale: z.boolean().describe("this peer has no contact with the mesh's leader"),
})
export type FleetView = z.infer<typeof fleetView>

const siteView = z.object({
  id: z.string().describe('SITE/FLEET'),
  fleet: z.string(),
  site: z.string(),
  revision: number.nullable().describe('the oldest that one of its VMs has'),
  target: number.nullable().describe('the revision that it is to run now'),
  wave: number.nullable(),
  state: z
    .enum(['pending', 'removed', ...(Object.keys(SITE_STATES) as SiteFleetState[])])
    .describe('pending: it has not reported on its target; removed: the table has no row for it'),
  contact: z.enum(CONTACTS).describe('unless it is reachable, the other fields are from its last report'),
  running: number,
  changes: number.describe('keys that were changed at the site'),
  conflicts: number.describe('those of them that the files have changed too'),
  why: z.string(),
  cause: causeView.optional(),
})
export type FleetSiteView = z.infer<typeof siteView>

const fleetStatus = fleetView.extend({ sites: z.array(siteView) })
export type FleetStatus = z.infer<typeof fleetStatus>

const revisionView = z.object({
  revision: number,
  state: z.enum(['candidate', 'stable', 'withdrawn', 'superseded']),
  publishedAt: z.string(),
  waves: number,
  restores: number.nullable().describe('of a rollback: the revision whose content it has'),
  images: names,
  keepers: names,
  why: z.string(),
})
export type RevisionView = z.infer<typeof revisionView>

export const ROLLOUT_OPERATIONS = {
  'fleet.list': { ...listOf('fleet', fleetView), path: '/v1/fleets' },
  'fleet.sites': {
    ...listOf('fleet-member', siteView),
    path: '/v1/fleet-sites',
    summary: 'the revision and the state of every site of every fleet',
  },
  'fleet.status': { params: named, answer: fleetStatus, kind: 'fleet-status', changes: false },
  'fleet.history': { ...listOf('revision', revisionView), params: named, foundIn: ['mesh'] },
  /**
   * Returns the revisions that the next revision is planned against, even for a fleet that does not exist yet. 0 means
   * that there is no such revision.
   */
  'fleet.base': {
    params: named,
    answer: z.object({
      mesh: z.string(),
      newest: number,
      stable: number,
      candidate: number,
      next: number,
      available: names.describe('sites that could begin now'),
      ahead: names.describe('sites that run a revision which a recovery of the log has lost'),
    }),
    kind: 'fleet-base',
    changes: false,
  },
  /** Returns the file of a revision. The answer is secret, because the revision's template has user data. */
  'fleet.revision': {
    params: named.extend({ number }),
    answer: z.object({ text: z.string() }),
    kind: 'revision-file',
    changes: false,
    secret: true,
    foundIn: ['mesh'],
  },
  /** Stores a file that consists of the earlier uploads `after`, and `part`. */
  'fleet.upload': {
    params: inProject.extend({
      part: z
        .base64()
        .min(4)
        .max(2 * REVISION_PART_BYTES),
      after: z
        .array(file)
        .max(REVISION_BYTES_MAX / REVISION_PART_BYTES)
        .default([]),
    }),
    answer: file,
    kind: 'upload',
    changes: true,
  },
  /**
   * Publishes a revision. The caller repeats the request until `isPublished`, with the ids of all `refusals` in
   * `without`.
   */
  'fleet.publish': {
    params: inProject.extend({
      file,
      newest: number,
      stable: number,
      without: z.array(typedName).max(HOLDERS_TRIED_MAX).default([]),
    }),
    answer: z.object({
      isPublished: z.boolean(),
      keepers: names,
      doneBytes: z.number(),
      totalBytes: z.number(),
      refusals: z.array(z.object({ id: z.string(), peer: z.string(), why: z.string() })),
    }),
    kind: 'fleet-publication',
    changes: true,
  },
  'fleet.rollback': {
    params: named.extend({
      to: number.optional().describe('a revision that was stable; absent: undo the newest'),
      dryRun: flag,
      ifBase: base.optional().describe('as a dry run answers it; refused if the fleet has changed since'),
      copyMs: z.int().min(0).max(86_400_000).default(45_000).describe('time for copying its images'),
    }),
    answer: z.object({
      base,
      revision: number.describe('the one that the sites go to; 0: none'),
      restores: number.nullable().describe('the one whose content it has; null: the candidate is withdrawn'),
      warnings: names,
    }),
    kind: 'fleet-rollback',
    changes: true,
  },
  'fleet.delete': { params: named.extend({ dryRun: flag }), answer: fleetView, kind: 'fleet', changes: true },
  'fleet.steer': {
    params: named.extend({
      step: z.enum(['promote', 'finish', 'pause', 'resume', 'withdraw']),
      dryRun: flag,
    }),
    answer: fleetView,
    kind: 'fleet',
    changes: true,
  },
} as const satisfies Rows

export const ROLLOUT_QUESTIONS = {
  /**
   * Fetches a revision and its images from a peer, and keeps them for some minutes. The caller repeats the request
   * until `isKept`.
   */
  'fleet.keep': {
    params: z.strictObject({ file, from: typedName }),
    answer: z.object({ isKept: z.boolean(), doneBytes: z.number() }),
    askers: 'mesh',
  },
} as const
