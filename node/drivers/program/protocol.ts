/** What a driver program is asked, and what it answers (docs/guides/driver-programs.md). Fields may be added; unknown ones are ignored. */
import { z } from 'zod'
import type { VmSpec } from '../../vm/spec.ts'

export const PROTOCOL = 1

/** The time limit of each verb. But for `migrate` they are below the deadlines of node/reconcile/steps.ts, so that a failure names the program. */
export const LIMITS_MS = {
  describe: 20_000,
  inspect: 20_000,
  create: 50_000,
  start: 50_000,
  stop: 80_000,
  kill: 30_000,
  remove: 80_000,
  pause: 20_000,
  resume: 20_000,
  reset: 20_000,
  resize: 20_000,
  /** It may copy disks. */
  migrate: 24 * 3_600_000,
} as const

export type Verb = keyof typeof LIMITS_MS

/** A kilobyte for each of a thousand workloads. */
export const OUTPUT_BYTES_MAX = 1024 ** 2

/** Samples carry no more of a reason. */
const REASON_LENGTH_MAX = 200

/** A program's text ends up on terminals. */
export const oneLine = (text: string): string =>
  text
    .replaceAll(/[\p{Cc}\s]+/gu, ' ')
    .trim()
    .slice(0, REASON_LENGTH_MAX)
    .toWellFormed()

// jq writes null for what it does not find.
const reason = z.string().transform(oneLine).nullish()
const amount = z.number().min(0).max(Number.MAX_SAFE_INTEGER)
const bytes = amount.transform(Math.round).nullish()

export const described = z.object({
  protocol: z.literal(PROTOCOL),
  can: z.array(z.string()).default([]),
  lacks: reason,
})

export const inspected = z.object({
  workloads: z.array(
    z.object({
      id: z.string(),
      state: z.enum(['running', 'paused', 'stopped', 'crashed', 'absent', 'unknown']),
      why: reason,
      cpuSeconds: amount.max(2 ** 40).nullish(),
      memoryBytes: bytes,
      diskReadBytes: bytes,
      diskWrittenBytes: bytes,
    }),
  ),
})

export type Description = z.infer<typeof described>
export type Report = z.infer<typeof inspected>['workloads'][number]

/** A workload, as the program gets it. */
export type Subject = {
  readonly id: string
  readonly name: string
  readonly cpus: number
  readonly memoryMiB: number
  readonly settings: Readonly<Record<string, string>>
  /** For `resize`: which of `cpus` and `memoryMiB` an operator has changed. */
  readonly changed?: readonly string[]
  /** For `migrate`: the name of a peer. */
  readonly to?: string
}

export const subjectOf = (id: string, { cpus, memoryMiB, name, settings = {} }: VmSpec): Subject => ({
  id,
  name,
  cpus,
  memoryMiB,
  settings,
})
