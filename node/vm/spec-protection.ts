/** The schema of `protect`, in a spec and as the default of a site (protection.ts). */
import { z } from 'zod'
import { REPLICA_TARGETS_MAX } from '../../protocols/limits.ts'
import { DEFAULT_KEEP, DEFAULT_RPO, EVERY_MS_MIN, parseKeep, parseSpan, RPO_MS_MIN } from './protection.ts'

export const interval = z
  .string()
  .max(16)
  .refine(
    (text) => (parseSpan(text)?.ms ?? 0) >= EVERY_MS_MIN,
    `write a duration of ${EVERY_MS_MIN / 1_000}s or more, such as 30s, 1m, 4h or 1d`,
  )

export const keepRule = z
  .string()
  .max(64)
  .refine(
    (text) => parseKeep(text) !== undefined,
    'write durations in s, m, h, d, w, mo or y, such as 24h,7d,4w,6mo',
  )

export const protection = z.strictObject({
  every: interval
    .optional()
    .describe('time between two recovery points; none are made without it, but for replicas'),
  keep: keepRule
    .optional()
    .describe(
      `all points stay for the first duration, then one of each unit for the others; ${DEFAULT_KEEP} when absent`,
    ),
  replicas: z
    .array(z.string().min(1).max(128))
    .max(REPLICA_TARGETS_MAX)
    .optional()
    .describe('peers or sites that hold copies of its points'),
  rpo: z
    .string()
    .max(16)
    .refine(
      (text) => (parseSpan(text)?.ms ?? 0) >= RPO_MS_MIN,
      `write a duration of ${RPO_MS_MIN / 1_000}s or more, such as 30s, 5m or 1h`,
    )
    .optional()
    .describe(`the age from which a replica is late; ${DEFAULT_RPO} when absent`),
})

export type Protection = z.infer<typeof protection>
