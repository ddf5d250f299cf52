/** The schema of `protect`, in a spec and as the default of a site (protection.ts). */
import { z } from 'zod'
import { CHECK_LENGTH_MAX, REPLICA_TARGETS_MAX } from '../../../protocols/limits.ts'
import { parseTime } from '../../../protocols/rate/schedule.ts'
import {
  DEFAULT_BACKUP_KEEP,
  DEFAULT_KEEP,
  DEFAULT_RPO,
  EVERY_MS_MIN,
  KINDS,
  parseKeep,
  parseSpan,
  RPO_MS_MIN,
  storedRpo,
} from '../protection/protection.ts'
import { backupPlace } from './spec-backups.ts'

const interval = z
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

export const drillCheck = z
  .string()
  .max(CHECK_LENGTH_MAX)
  .regex(/^(?!(?:tcp|http):)\s*\S/, 'write a command for the guest: a drill has no network')

export const backupRule = z.strictObject({
  to: backupPlace.describe('a folder on the host of `via`, or s3://bucket/path'),
  via: z.string().min(1).max(256).describe('the peer that writes them, and has their key, as site/name'),
  every: interval.describe('time between two backups'),
  at: z
    .string()
    .refine((text) => parseTime(text) !== undefined, 'write a time of day, such as 02:30')
    .optional()
    .describe('time of day of a backup, on the clock of `via`; `every` is whole days then, or divides a day'),
  keep: keepRule.optional().describe(`as above; ${DEFAULT_BACKUP_KEEP} when absent`),
  drill: interval.optional().describe('time between two starts of the newest without a network'),
  check: drillCheck
    .optional()
    .describe("command that a drill runs through the guest's agent; every peer may read it"),
})
export type BackupRule = z.infer<typeof backupRule>

const DAY_MS = 86_400_000

function fitsDay({ at, every }: BackupRule): boolean {
  const ms = parseSpan(every)?.ms ?? DAY_MS
  return at === undefined || ms % DAY_MS === 0 || (DAY_MS % ms === 0 && ms % 60_000 === 0)
}

/** The most backup rules of a VM: one for a copy on site, one for a copy off site, and two to spare. */
const BACKUP_RULES_MAX = 4

const isRpo = (text: string): boolean => (parseSpan(text)?.ms ?? 0) >= RPO_MS_MIN
const AN_RPO = `a duration of ${RPO_MS_MIN / 1_000}s or more, such as 30s, 5m or 1h`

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
    .describe(
      'peers or sites that hold copies of its points; with rpo 0, one of its own site is the preferred standby',
    ),
  rpo: z
    .preprocess(
      storedRpo,
      z
        .string()
        .max(16)
        .refine((text) => text === '0' || isRpo(text), `write 0, or ${AN_RPO}`),
    )
    .optional()
    .describe(
      `the age from which a replica is late; ${DEFAULT_RPO} when absent. 0: another host of its site has a synchronous copy`,
    ),
  remoteRpo: z
    .string()
    .max(16)
    .refine(isRpo, `write ${AN_RPO}`)
    .optional()
    .describe(`with rpo 0, the age from which a replica in another site is late; ${DEFAULT_RPO} when absent`),
  backups: z
    .array(
      backupRule.refine(fitsDay, {
        path: ['every'],
        error: 'with `at`, write whole days, or a part of a day such as 6h',
      }),
    )
    .max(BACKUP_RULES_MAX)
    .optional()
    .describe('regular backups outside the mesh'),
})

export type Protection = z.infer<typeof protection>

/** A VM's rule in force, whose lists may have the entries of both its own rule and its site's. */
export const protectionInForce = protection.extend({
  replicas: z.array(z.string()).optional().describe('as in the spec'),
  backups: z.array(backupRule).optional().describe('as in the spec'),
})

/** The rule in a VM's spec, which may take kinds of protection from its site's rule (rule-kinds.ts). */
export const ownProtection = protection.extend({
  inherit: z
    .boolean()
    .optional()
    .describe(
      "true: each kind that this rule does not set comes from the site's rule; false: none does. Absent is like false, and `status` reports what the VM misses",
    ),
  without: z
    .array(
      z
        .string()
        .refine(
          (text) => KINDS.some((kind) => kind === text) || backupPlace.safeParse(text).success,
          `write ${KINDS.join(', ')}, or the repository of a backup`,
        ),
    )
    .max(KINDS.length + 2 * BACKUP_RULES_MAX)
    .optional()
    .describe(`what the VM does not take from the site's rule: ${KINDS.join(', ')}, or a repository`),
})

export type OwnProtection = z.infer<typeof ownProtection>

const word = z.string()

/** A change of a VM's protection rule (rule-changes.ts). Its values are checked as a part of the changed spec. */
export const keepsStandby = z
  .literal(true)
  .optional()
  .describe("a duration in `changes.rpo` is the replicas' age limit, and does not end a standby")

export const ruleChange = z.strictObject({
  keepsStandby,
  changes: z
    .record(word.max(64), z.unknown())
    .optional()
    .describe(
      'merge patch for the rule in force; null for `every`, `replicas` or `rpo` ends that kind alone',
    ),
  reset: z
    .enum(['off', 'default'])
    .optional()
    .describe("off: no protection of any kind; default: the site's rule, and the VM's own backups"),
  inherit: z.boolean().optional().describe('as in the spec; true also empties `without`'),
  failover: word.optional().describe('as in the spec'),
  addBackup: z
    .strictObject({ to: word, via: word, every: word, at: word, keep: word, drill: word, check: word })
    .partial({ at: true, keep: true, drill: true, check: true })
    .optional()
    .describe('replaces the rule for the same place; `backup.open` answers `via`'),
  removeBackup: word.optional().describe('the place whose regular backups end'),
})
export type RuleChange = z.infer<typeof ruleChange>
