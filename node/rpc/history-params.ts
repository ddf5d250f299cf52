/** The parameters with which operators and peers query the load history. */
import { z } from 'zod'
import { MEASURES, reachMs, TIERS } from './history-tiers.ts'

const SPAN_MS_MAX = reachMs(TIERS[2])
export const HOUR_MS = 3_600_000
/** The most data points in a query of the load history of one VM or host: eight hours in steps of 10 s, which is 200 KB. */
export const POINTS_MAX = 2_880
export const historyParams = z.strictObject({
  name: z.string().max(256).default(''),
  hours: z.coerce
    .number()
    .min(0.01)
    .max(SPAN_MS_MAX / HOUR_MS)
    .default(24),
  until: z
    .string()
    .max(40)
    .refine((text) => text === '' || !Number.isNaN(Date.parse(text)), 'must be a time: 2026-11-21T12:00:00Z')
    .default(''),
  stepSeconds: z.coerce
    .number()
    .int()
    .min(0)
    .max(SPAN_MS_MAX / 1_000)
    .default(0),
})
/** The history query that one peer sends to another. */
export const historyQuestion = z.strictObject({
  endMs: z.int().min(0),
  stepMs: z.int().min(TIERS[0].stepMs),
  points: z.int().min(1).max(POINTS_MAX),
  measures: z.array(z.enum(MEASURES)).min(1).max(MEASURES.length),
  /** The subject to read: `host`, or the id of a VM. If absent, all subjects are read. */
  subject: z.string().max(64).optional(),
})
