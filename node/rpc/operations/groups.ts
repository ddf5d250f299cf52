/** Operations on Raft groups (operations.ts). */
import { z } from 'zod'
import { cutView, groupView, healthView, snapshotView, transferView } from '../views.ts'
import { group, nothing, type Rows } from './row.ts'

export const GROUPS = {
  'raft.list': {
    params: nothing,
    answer: z.array(groupView),
    kind: 'group',
    changes: false,
  },
  'raft.health': {
    params: z.strictObject({ group }),
    answer: z.array(healthView),
    kind: 'raft-health',
    changes: false,
    askers: 'mesh',
  },
  'raft.cuts': {
    params: nothing,
    answer: z.array(cutView),
    kind: 'raft-cut',
    changes: false,
    askers: 'mesh',
  },
  'raft.transfer': {
    params: z.strictObject({ group, to: z.string().min(1).max(256), dryRun: z.boolean().default(false) }),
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
