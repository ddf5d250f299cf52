/** Operations on the rights of sites (operations.ts). */
import { z } from 'zod'
import { ROLES } from '../../state/access/rights.ts'
import { limitedView, unconfirmedView } from '../views.ts'
import { flag, type Rows, typedName } from './row.ts'

const subject = { name: typedName.optional().describe('absent: the sites that join later'), dryRun: flag }

const rightsChange = z.object({
  site: z.string().describe('empty for the sites that join later'),
  limited: limitedView,
  loses: z.array(z.string()).optional().describe('votes, rights of operators and tokens that end'),
})
export type RightsChange = z.infer<typeof rightsChange>

export const SITE_RIGHTS = {
  'site.limit': { params: z.strictObject(subject), answer: rightsChange, kind: 'site-rights', changes: true },
  'site.grant': {
    params: z.strictObject({
      ...subject,
      grant: z.discriminatedUnion('kind', [
        z.strictObject({ kind: z.literal('trust') }),
        z.strictObject({ kind: z.literal('role'), site: typedName, role: z.enum(ROLES) }),
        z.strictObject({ kind: z.literal('network'), network: typedName }),
      ]),
      undo: flag,
    }),
    answer: rightsChange,
    kind: 'site-rights',
    changes: true,
  },
  'raft.confirm': {
    params: z.strictObject({ generation: typedName }),
    answer: unconfirmedView,
    kind: 'raft-confirmation',
    changes: true,
    isLocal: true,
  },
} as const satisfies Rows
