/** Operations on operators at other machines (operations.ts). */
import { z } from 'zod'
import { createdToken, named, nothing, type Rows, tokenOrder } from './row.ts'
import { withSite } from '../views.ts'

const operatorView = z.object({
  id: z.string(),
  name: z.string(),
  since: z.string(),
  admittedBy: z.string().describe('the peer that made its token'),
  withSite,
  ageMs: z.number(),
  stale: z.boolean(),
})
export type OperatorView = z.infer<typeof operatorView>

export const OPERATORS = {
  'token.create-operator': {
    params: z.strictObject(tokenOrder),
    answer: createdToken,
    kind: 'token-created',
    changes: true,
  },
  'operator.list': {
    params: nothing,
    answer: z.array(operatorView),
    kind: 'operator',
    changes: false,
  },
  'operator.remove': {
    params: named,
    answer: operatorView,
    kind: 'operator',
    changes: true,
  },
  'operator.places': {
    params: nothing,
    answer: z.array(
      z.object({
        id: z.string(),
        name: z.string(),
        site: z.string(),
        addresses: z.array(z.string()).describe('host:port for operators'),
      }),
    ),
    kind: 'place',
    changes: false,
  },
} as const satisfies Rows
