/** Operations on Raft groups (operations.ts). */
import { z } from 'zod'
import { showCuts } from '../../api/cuts.ts'
import { saveSnapshot, showHealth, transferLeadership } from '../../api/raft-handlers.ts'
import { showAllGroups } from '../../api/show.ts'
import { cutView, groupView, healthView, snapshotView, transferView } from '../views.ts'
import { group, nothing, type Rows } from './row.ts'

export const GROUPS = {
  'raft.list': {
    params: nothing,
    answer: z.array(groupView),
    kind: 'group',
    changes: false,
    show: showAllGroups,
  },
  'raft.health': {
    params: z.strictObject({ group }),
    answer: z.array(healthView),
    kind: 'raft-health',
    changes: false,
    askers: 'mesh',
    run: showHealth,
  },
  'raft.cuts': {
    params: nothing,
    answer: z.array(cutView),
    kind: 'raft-cut',
    changes: false,
    askers: 'mesh',
    run: showCuts,
  },
  'raft.transfer': {
    params: z.strictObject({ group, to: z.string().min(1).max(256), dryRun: z.boolean().default(false) }),
    answer: transferView,
    kind: 'raft-transfer',
    changes: true,
    askers: 'mesh',
    run: transferLeadership,
  },
  'raft.snapshot.save': {
    params: z.strictObject({ group, path: z.string().min(1).max(4096) }),
    answer: snapshotView,
    kind: 'raft-snapshot',
    changes: false,
    reaches: 'files',
    run: saveSnapshot,
  },
} as const satisfies Rows
