/** The schema of `placement` in a spec. */
import { z } from 'zod'
import {
  CLAUSE_LENGTH_MAX,
  NAME_LENGTH_MAX,
  RULES_MAX,
  SITE_VMS_MAX,
  WEIGHT_MAX,
} from '../../../protocols/limits.ts'
import { parseClause } from '../clauses.ts'
import { PREFER_WEIGHT } from '../placement-rules.ts'

const clause = z
  .string()
  .max(CLAUSE_LENGTH_MAX, { abort: true })
  .superRefine((text, context) => {
    const message = parseClause(text)
    if (typeof message === 'string') context.addIssue({ code: 'custom', message })
  })

const word = z
  .string()
  .max(NAME_LENGTH_MAX)
  .regex(/^[A-Za-z0-9_./-]+$/, 'has only letters, digits and _ . / -')

const together = z.strictObject({
  group: word.describe('any name; its members are the VMs with the same rule'),
  by: word.optional().describe('host, site, or the key of a label; host when absent'),
  weight: z
    .int()
    .min(1)
    .max(WEIGHT_MAX)
    .optional()
    .describe('points; with them the rule is only a preference'),
})

const apart = together.extend({
  max: z.int().min(1).max(SITE_VMS_MAX).optional().describe('members in one place; 1 when absent'),
  exceptFailover: z.boolean().optional().describe('a failover may break the rule if it finds no other host'),
})

const preference = z.strictObject({
  if: clause.describe('a comparison, as in require'),
  weight: z
    .int()
    .min(-WEIGHT_MAX)
    .max(WEIGHT_MAX)
    .optional()
    .describe(`points for a host that meets it, negative to avoid one; ${PREFER_WEIGHT} when absent`),
})

const listOf = <Rule extends z.ZodType>(rule: Rule, description: string) =>
  z.array(rule).max(RULES_MAX).optional().describe(description)

export const placement = z.strictObject({
  require: listOf(clause, 'comparisons that its host must meet, such as `disk = ssd` or `rtt(hq) < 30ms`'),
  prefer: listOf(preference, 'hosts that are better or worse for it'),
  apart: listOf(apart, 'groups whose members are in different places'),
  together: listOf(together, 'groups whose members are in one place'),
  otherSites: z.boolean().optional().describe('an automatic move may take it to another site'),
})
