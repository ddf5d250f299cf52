/** The schema of `health` in a spec (health.ts). */
import { z } from 'zod'
import { CHECK_LENGTH_MAX, CHECKS_MAX } from '../../../protocols/limits.ts'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { HOW_TO_CHECK, isCheck } from '../check-text.ts'
import { HEALTH_SETTINGS, type HealthKey, howToWrite, isAllowed } from '../health.ts'

function setting<Value extends string | number>(key: HealthKey, schema: z.ZodType<Value>) {
  const { otherwise, summary } = HEALTH_SETTINGS[key]
  return schema
    .refine((value) => isAllowed(key, value), howToWrite(key))
    .optional()
    .describe(`${summary}; ${otherwise} when absent`)
}

const asText = (check: unknown): unknown =>
  Array.isArray(check) ? `exec:${shellLine(...check.map(String))}` : check

const span = z.string().max(16)
const count = (key: 'failures' | 'restarts') =>
  setting(key, z.int().min(HEALTH_SETTINGS[key].min).max(HEALTH_SETTINGS[key].max))

export const health = z.strictObject({
  checks: z
    .array(z.preprocess(asText, z.string().max(CHECK_LENGTH_MAX).refine(isCheck, HOW_TO_CHECK)))
    .min(1)
    .max(CHECKS_MAX)
    .describe(
      "tcp:PORT, http:PORT/PATH, a line for the guest's shell, or a list of words that needs none; every peer and viewer may read them",
    ),
  interval: setting('interval', span),
  timeout: setting('timeout', span),
  failures: count('failures'),
  startPeriod: setting('startPeriod', span),
  restarts: count('restarts'),
})
