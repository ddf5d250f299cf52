/**
 * Defines the requests to a driver program and its answers (docs/reference/rules/containers.md). Fields may be added,
 * and unknown fields are ignored.
 */
import { z } from 'zod'
import type { VmSpec } from '../../vm/spec/spec.ts'

export const PROTOCOL = 1

/**
 * The timeout of each command of the program. Except for `migrate`, the timeouts are shorter than the deadlines of
 * node/reconcile/steps.ts, so that a failure names the program.
 */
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
  /** A migration gets a whole day, because it may copy disks. */
  migrate: 24 * 3_600_000,
} as const

export type Verb = keyof typeof LIMITS_MS

/** The most output that one call of the program may produce: a kilobyte for each of a thousand workloads. */
export const OUTPUT_BYTES_MAX = 1024 ** 2

/** The longest failure reason that is kept. A host's load samples cannot carry a longer reason. */
const REASON_LENGTH_MAX = 200

/** Turns a program's text into one short line without control characters, because the text is shown on terminals. */
export const oneLine = (text: string): string =>
  text
    .replaceAll(/[\p{Cc}\s]+/gu, ' ')
    .trim()
    .slice(0, REASON_LENGTH_MAX)
    .toWellFormed()

// Optional fields also accept null, because jq writes null for a missing value.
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

/** The description of a workload that is passed to the driver program. */
export type Subject = {
  readonly id: string
  readonly name: string
  readonly cpus: number
  readonly memoryMiB: number
  readonly settings: Readonly<Record<string, string>>
  /** For `resize`, the fields (`cpus`, `memoryMiB`) that an operator has changed. */
  readonly changed?: readonly string[]
  /** For `migrate`, the name of the destination peer. */
  readonly to?: string
}

export const subjectOf = (id: string, { cpus, memoryMiB, name, settings = {} }: VmSpec): Subject => ({
  id,
  name,
  cpus,
  memoryMiB,
  settings,
})
