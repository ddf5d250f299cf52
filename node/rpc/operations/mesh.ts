/** Operations on peers, sites and join tokens (operations.ts). */
import { z } from 'zod'
import { NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import {
  deliveryView,
  dialBack,
  historyView,
  linkView,
  loadView,
  peerView,
  problemView,
  removalView,
  roundTripView,
  siteView,
  statusView,
  tokenView,
} from '../views.ts'
import { historyParams } from '../history-params.ts'
import {
  createdToken,
  flag,
  listOf,
  named,
  nothing,
  type Rows,
  sponsor,
  tokenOrder,
  typedName,
} from './row.ts'

const NAME_RULE = 'a name is a-z, 0-9 and -, not at its ends'
const plainName = z
  .string()
  .max(NAME_LENGTH_MAX)
  .regex(/^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/, NAME_RULE)

export const MESH = {
  status: {
    params: z.strictObject({
      project: plainName.optional().describe('only the problems of this project'),
      site: plainName.optional().describe('only the problems of this site'),
    }),
    answer: statusView,
    kind: 'status',
    changes: false,
    path: '/v1/status',
  },
  problems: {
    ...listOf('problem', problemView),
    path: '/v1/problems',
    summary: 'what an operator should look at, the worst first; part of godwit status -o json',
  },
  links: {
    ...listOf('link', linkView),
    path: '/v1/links',
    summary: 'the links between sites, the busiest first',
  },
  'round-trips': listOf('round-trip', roundTripView),

  'alert.test': {
    params: nothing,
    answer: z.array(deliveryView),
    kind: 'alert-delivery',
    changes: true,
  },

  history: {
    params: historyParams,
    answer: historyView,
    kind: 'history',
    changes: false,
    path: '/v1/history',
    takesQuery: true,
  },

  top: { ...listOf('load', loadView), path: '/v1/top' },

  'peer.list': {
    ...listOf('peer', peerView),
    params: z.strictObject({ fresh: z.boolean().default(true).describe('ask other sites for their load') }),
    path: '/v1/peers',
  },
  'peer.show': {
    params: named,
    answer: peerView,
    kind: 'peer',
    changes: false,
    foundIn: ['mesh'],
  },
  'peer.drain': {
    params: named.extend({
      undo: flag,
      dryRun: flag,
      handOver: z
        .boolean()
        .optional()
        .describe('of a drained peer: wait until other hosts have its history and its sole images'),
      moveTo: typedName.optional().describe('move its VMs to this peer or site, or auto'),
    }),
    answer: peerView.extend({
      job: z
        .string()
        .optional()
        .describe('that moves its VMs; absent if it has none, or its site keeps no plans'),
      copies: z
        .array(z.string())
        .optional()
        .describe(
          'of a dry run without VMs and volumes: recovery points and images that may be nowhere else',
        ),
      holds: z.array(z.string()).optional().describe('of a dry run: VMs on the peer, or moving to it'),
      volumes: z
        .array(z.string())
        .optional()
        .describe('of a dry run: free volumes whose data is on the peer'),
      keepsVotes: z
        .object({ groups: z.array(z.string()), why: z.string() })
        .optional()
        .describe('of a dry run: the groups in which no other peer can take over its vote'),
    }),
    kind: 'peer',
    changes: true,
  },
  'peer.remove': {
    params: named.extend({
      force: flag,
      dryRun: flag,
      stolenMs: z.int().min(0).optional().describe('by force, with all that it has admitted since then'),
    }),
    answer: removalView,
    kind: 'peer-removal',
    changes: true,
  },

  'peer.bundle': {
    params: z.strictObject({
      name: typedName.optional().describe('absent: this peer'),
      profileMs: z.int().min(0).max(30_000).default(5_000).describe('for how long its CPU is profiled'),
    }),
    answer: z.object({
      files: z.record(z.string(), z.base64()).describe('by their names, compressed with gzip'),
      missing: z.record(z.string(), z.string()).describe('why each other file is not among them'),
    }),
    kind: 'bundle',
    changes: false,
    reaches: 'files',
    askers: 'mesh',
    foundIn: ['mesh'],
  },

  'peer.dial-backs': listOf('dial-back', dialBack),

  'site.list': { ...listOf('site', siteView), path: '/v1/sites' },

  /** Lets a site exceed its traffic budget, for at most a month. A `forMs` of 0 ends the permission. */
  'site.overdraw': {
    params: named.extend({
      forMs: z
        .int()
        .min(0)
        .max(31 * 86_400_000),
      dryRun: flag,
    }),
    answer: siteView,
    kind: 'site',
    changes: true,
    shownBy: 'godwit site list',
  },

  'site.remove': {
    params: named.extend({ force: flag, dryRun: flag }),
    answer: siteView,
    kind: 'site',
    changes: true,
  },

  'token.create': {
    params: z.strictObject({
      site: z
        .string()
        .max(63)
        .refine((site) => site === '' || plainName.safeParse(site).success, NAME_RULE)
        .default(''),
      limited: z
        .boolean()
        .optional()
        .describe(
          'of the site that it founds; required if `site` is new, unless the mesh limits all new sites; absent: limited',
        ),
      name: plainName.optional().describe('of the peer, unless its operator gives another'),
      ...tokenOrder,
      expiryMs: z
        .int()
        .min(1_000)
        .max(2 * 366 * 86_400_000)
        .default(3 * 3_600_000),
    }),
    answer: createdToken.extend({
      founds: z
        .enum(['trusted', 'limited'])
        .optional()
        .describe('the rights of a site that it founds; absent: its site exists'),
    }),
    kind: 'token-created',
    changes: true,
  },
  'token.create-viewer': {
    params: z.strictObject({
      name: plainName.optional(),
      expiryMs: z
        .int()
        .min(1_000)
        .max(10 * 366 * 86_400_000)
        .optional()
        .describe('absent: until it is revoked'),
      sponsor,
    }),
    answer: z.object({ token: z.string(), id: z.string(), name: z.string(), expiresAt: z.string() }),
    kind: 'token-created',
    changes: true,
  },
  'token.list': listOf('token', tokenView),
  'token.revoke': { params: named, answer: tokenView, kind: 'token', changes: true },
} as const satisfies Rows
