/** Operations on Raft groups (operations.ts). */
import { z } from 'zod'
import { cutView, groupView, healthView, snapshotView, transferView } from '../views.ts'
import { flag, group, listOf, named, type Rows, typedName } from './row.ts'

const witnesses = z.array(
  z.object({
    site: z.string(),
    peer: z.string(),
    peerId: z.string(),
    peerSite: z.string().describe('the site to which the witness itself belongs'),
    state: z.string(),
    votes: z.boolean(),
  }),
)

export const GROUPS = {
  'site.witnesses': {
    params: named,
    answer: witnesses,
    kind: 'witness',
    changes: false,
    askers: 'mesh',
  },
  'site.witness': {
    params: z.strictObject({
      name: typedName,
      peer: typedName.optional().describe('absent: the site has none'),
    }),
    answer: witnesses,
    kind: 'witness',
    changes: true,
    askers: 'mesh',
    shownBy: 'godwit site witness',
  },
  'raft.list': listOf('group', groupView),
  'raft.health': {
    /** `askCopies` takes a round trip to each copy of a site's log, and is not for callers that poll. */
    params: z.strictObject({ group, askCopies: z.literal(true).optional() }),
    answer: z.array(healthView),
    kind: 'raft-health',
    changes: false,
    askers: 'mesh',
  },
  'raft.cuts': { ...listOf('raft-cut', cutView), askers: 'mesh' },
  'raft.transfer': {
    params: z.strictObject({ group, to: typedName, dryRun: flag }),
    answer: transferView,
    kind: 'raft-transfer',
    changes: true,
    askers: 'mesh',
  },
  'raft.snapshot.save': {
    params: z.strictObject({ group, path: z.string().min(1).max(4096) }),
    answer: snapshotView,
    kind: 'raft-snapshot',
    changes: false,
    reaches: 'files',
  },
} as const satisfies Rows
