/** Operations that manage remote operators, who work from other machines (operations.ts). */
import { z } from 'zod'
import { createdToken, flag, listOf, named, type Rows, sponsor, tokenOrder } from './row.ts'
import { rightsView, withSite } from '../views.ts'

const operatorView = z.object({
  id: z.string(),
  name: z.string(),
  ...rightsView.shape,
  since: z.string(),
  endsAt: z.string().optional().describe('when its rights end; absent: never'),
  admittedBy: z.string().describe('the peer that made its token'),
  withSite,
  ageMs: z.number(),
  stale: z.boolean(),
})
export type OperatorView = z.infer<typeof operatorView>

const forMs = z
  .int()
  .min(0)
  .max(10 * 366 * 86_400_000)
  .optional()
  .describe('for how long from now its rights last; 0: without end')

const place = z.object({
  id: z.string(),
  name: z.string(),
  site: z.string(),
  addresses: z.array(z.string()).describe('host:port for operators'),
})

export const OPERATORS = {
  'token.create-operator': {
    params: z.strictObject({
      ...tokenOrder,
      rights: rightsView
        .optional()
        .describe('required; without a project and a site, the role holds in the whole mesh'),
      forMs,
    }),
    answer: createdToken,
    kind: 'token-created',
    foundIn: ['mesh'],
    changes: true,
  },
  'operator.list': listOf('operator', operatorView),
  'operator.set': {
    params: named.extend({
      role: rightsView.shape.role.optional(),
      scope: rightsView.omit({ role: true }).optional(),
      forMs,
      sponsor,
      dryRun: flag,
    }),
    answer: operatorView,
    kind: 'operator',
    changes: true,
  },
  'operator.remove': {
    params: named,
    answer: operatorView.extend({
      revokedTokens: z
        .array(z.string())
        .optional()
        .describe('the ids of its unused tokens, and the names of its viewer tokens'),
    }),
    kind: 'operator',
    changes: true,
  },
  'operator.places': listOf('place', place),
} as const satisfies Rows
