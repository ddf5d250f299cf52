/** The form of an operation's row, and the parameters that several operations share. */
import { z } from 'zod'
import { CHECK_LENGTH_MAX, CHECKS_MAX, SOURCES_MAX } from '../../../protocols/limits.ts'
import { RATE_BYTES_PER_S_MAX, RATE_BYTES_PER_S_MIN } from '../../../protocols/rate/schedule.ts'
import { isCheck } from '../../vm/check-text.ts'
import type { GroupName } from '../../state/genesis.ts'

/** `guest`: it types, looks, runs a command or connects there. `files`: of the host, by a path that the request names. */
export type Reach = 'guest' | 'serial-log' | 'files'

export type Operation = {
  readonly params: z.ZodType
  readonly answer: z.ZodType
  /** `kind` of the envelope around the answer. */
  readonly kind: string
  /** A peer that may not act refuses it, and another peer that asks for it is named in the journal. */
  readonly changes: boolean
  /** Its answer holds a secret: another peer that asks for it is named in the journal. */
  readonly secret?: true
  /** What it can reach beyond the state of peers. That closes it to viewers (roles.ts), and a guest to other sites (closed-guests.ts). */
  readonly reaches?: Reach
  /** Path under which the status endpoint serves it; reads only. */
  readonly path?: string
  /** Its parameters may follow the path, as `?limit=10`. */
  readonly takesQuery?: true
  /** Of that path; absent where a command of the same name prints the same. */
  readonly summary?: string
  /** Which other peers may ask for it; absent: none, as for all that take a path of this host or an address to connect to. */
  readonly askers?: Askers
  /** For the control socket alone. Any peer can admit an operator at another machine, so such an operator is refused too. */
  readonly isLocal?: true
  /** What other peers may send, where `params` allows more. */
  readonly passed?: z.ZodType
  /** Groups whose state has what `name` means. A name that is not found is looked up again in their leaders' state. */
  readonly foundIn?: readonly GroupName[]
  /**
   * For a change that another peer may have to answer: the command that shows its result when that answer is lost. The subject is added as
   * its last argument, or as the value of a filter that ends in `=`.
   */
  readonly shownBy?: string
  /** A second one has the same effect as one, so another peer may record it when its answer is lost. */
  readonly isRepeatable?: true
}

export const nothing = z.strictObject({})
/** What an operator typed for a VM, an image, a peer or the like. */
export const typedName = z.string().min(1).max(256)
export const named = z.strictObject({ name: typedName })
/** Off unless it is given. */
export const flag = z.boolean().default(false)
export const skipDamaged = z
  .boolean()
  .optional()
  .describe('write zeros for damaged blocks; `damaged` in the result of the job lists them as OFFSET+LENGTH')
export const sponsor = z
  .string()
  .max(64)
  .optional()
  .describe('set by the peer: the operator at another machine that asks')
/** Of a token that is used once. */
export const tokenOrder = {
  sponsor,
  expiryMs: z
    .int()
    .min(1_000)
    .max(30 * 86_400_000)
    .default(3 * 3_600_000),
}
export const createdToken = z.object({ token: z.string(), id: z.string(), expiresAt: z.string() })
/** `mesh`, `site/NAME`, or `site` for the site of this peer. */
export const group = z.string().min(1).max(96).default('mesh')
export const job = z.object({ job: z.string() })
export const sources = z
  .array(typedName)
  .max(SOURCES_MAX)
  .default([])
  .describe('fetch from these peers only; empty: from every peer that has it')
export const bwlimit = z
  .number()
  .min(RATE_BYTES_PER_S_MIN)
  .max(RATE_BYTES_PER_S_MAX)
  .optional()
  .describe('bytes per second that this job may receive')

/** Of `vm move --check`. */
export const checkTexts = z
  .array(
    z
      .string()
      .max(CHECK_LENGTH_MAX)
      .refine(isCheck, 'must be tcp:PORT, http:PORT/PATH, or a command for the guest'),
  )
  .min(1)
  .max(CHECKS_MAX)

/** Other peers name a VM or an image by its id: the peer that passes the request on has looked the name up. */
export const VM_ID = /^[0-9a-z]{8}-[0-9A-HJKMNP-TV-Z]{26}$/
export const IMAGE_ID = /^[0-9a-f]{64}$/
export const vmById = z.looseObject({ name: z.string().regex(VM_ID) })
export const imageById = z.looseObject({ name: z.string().regex(IMAGE_ID), peer: z.never().optional() })
/** Lists everything of a kind. */
export const listOf = <const K extends string, V extends z.ZodType>(kind: K, view: V) =>
  ({ params: nothing, answer: z.array(view), kind, changes: false }) as const
export const startsJob = { answer: job, kind: 'job-started', changes: true } as const
/** Typed at any peer, answered at the VM's site or host. */
export const onVm = { askers: 'mesh', passed: vmById, foundIn: ['site'] } as const
export const changesVm = { ...onVm, changes: true, shownBy: 'godwit vm show' } as const

/** What each table of operations satisfies. */
export type Rows = Record<string, Operation>

/**
 * `mesh`: every admitted peer; `site`: peers of this site; `home`: also peers of the VM's home site; `destination`: also the host to
 * which the VM moves; `source`: also the host of another site from which it came.
 */
export type Askers = 'mesh' | 'site' | 'home' | 'destination' | 'source'
