/** The form of an operation's row, and the parameters that several operations share. */
import { z } from 'zod'
import {
  CHECK_LENGTH_MAX,
  CHECKS_MAX,
  DISKS_MAX,
  EARLIER_STEPS_MAX,
  NAME_LENGTH_MAX,
  SOURCES_MAX,
  SPEC_BYTES_MAX,
} from '../../../protocols/limits.ts'
import { RATE_BYTES_PER_S_MAX, RATE_BYTES_PER_S_MIN } from '../../../protocols/rate/schedule.ts'
import { isCheck } from '../../vm/check-text.ts'
import type { GroupName } from '../../state/genesis.ts'

/**
 * The things outside a peer that an operation can access. `guest` means typing, watching, running a command or
 * connecting in a guest. `files` means the host's files, by a path that the request names.
 */
export type Reach = 'guest' | 'serial-log' | 'files'

export type Operation = {
  readonly params: z.ZodType
  readonly answer: z.ZodType
  /** The `kind` of the envelope around the answer. */
  readonly kind: string
  /**
   * Whether the operation changes anything. If so, a peer that may not act refuses it, and the journal names any other
   * peer that requests it.
   */
  readonly changes: boolean
  /** Set if the answer holds a secret. The journal then names any other peer that requests the operation. */
  readonly secret?: true
  /**
   * What the operation can access beyond the state of peers. Any value denies it to viewers (roles.ts), and access to a
   * guest can be denied to other sites (closed-guests.ts).
   */
  readonly reaches?: Reach
  /** The URL path under which the status endpoint serves the operation. Only reads have a path. */
  readonly path?: string
  /** Set if the parameters may follow the path as a query, such as `?limit=10`. */
  readonly takesQuery?: true
  /** The description of `path`. It is absent where a command of the same name prints the same data. */
  readonly summary?: string
  /**
   * The other peers that may request the operation. If absent, none may, as for every operation that takes a path of
   * this host or an address to connect to.
   */
  readonly askers?: Askers
  /**
   * Set if only the local control socket may request the operation. Remote operators are refused too, because any peer
   * can admit such an operator.
   */
  readonly isLocal?: true
  /** A stricter schema for the parameters that other peers may send, where `params` allows more. */
  readonly passed?: z.ZodType
  /**
   * The Raft groups in whose state the parameter `name` is looked up. A name that is not found is looked up again in
   * their leaders' state.
   */
  readonly foundIn?: readonly GroupName[]
  /**
   * The command that shows the result of a change if another peer's answer is lost. The subject is added as the
   * command's last argument, or as the value of a filter that ends in `=`.
   */
  readonly shownBy?: string
  /** Set if the operation is idempotent, so that another peer may record it when its answer is lost. */
  readonly isRepeatable?: true
}

export const nothing = z.strictObject({})
/** The name or id that an operator typed for a VM, an image, a peer or the like. */
export const typedName = z.string().min(1).max(256)
export const named = z.strictObject({ name: typedName })
/** A boolean parameter that is false by default. */
export const flag = z.boolean().default(false)
export const ruleDryRun = z
  .literal(true)
  .optional()
  .describe('only answer with the rule that would be in force')
export const early = z
  .boolean()
  .optional()
  .describe('start guests while their disks are still being downloaded')
export const remoteBytes = z
  .number()
  .optional()
  .describe('size of its disks, if they have to come from another site')
export const skipDamaged = z
  .boolean()
  .optional()
  .describe('write zeros for damaged blocks; `damaged` in the result of the job lists them as OFFSET+LENGTH')
export const sponsor = z
  .string()
  .max(64)
  .optional()
  .describe('set by the peer: the operator at another machine that asks')
/** The parameters for creating a single-use token. */
export const tokenOrder = {
  sponsor,
  expiryMs: z
    .int()
    .min(1_000)
    .max(30 * 86_400_000)
    .default(3 * 3_600_000),
}
export const createdToken = z.object({ token: z.string(), id: z.string(), expiresAt: z.string() })
/** The name of a Raft group: `mesh`, `site/NAME`, or `site` for the site of this peer. */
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

/** The checks of `vm move --check`. */
export const checkTexts = z
  .array(
    z
      .string()
      .max(CHECK_LENGTH_MAX)
      .refine(isCheck, 'must be tcp:PORT, http:PORT/PATH, or a command for the guest'),
  )
  .min(1)
  .max(CHECKS_MAX)

/**
 * The pattern of a VM's id. Peers name a VM or an image by its id, because the peer that forwards a request has looked
 * the name up.
 */
export const VM_ID = /^[0-9a-z]{8}-[0-9A-HJKMNP-TV-Z]{26}$/
export const IMAGE_ID = /^[0-9a-f]{64}$/
export const vmById = z.looseObject({ name: z.string().regex(VM_ID) })
export const imageById = z.looseObject({ name: z.string().regex(IMAGE_ID), peer: z.never().optional() })
/** Makes the row of an operation that lists everything of a kind. */
export const listOf = <const K extends string, V extends z.ZodType>(kind: K, view: V) =>
  ({ params: nothing, answer: z.array(view), kind, changes: false }) as const
export const startsJob = { answer: job, kind: 'job-started', changes: true } as const
/** The shared fields of operations that any peer accepts, and that the VM's site or host answers. */
export const onVm = { askers: 'mesh', passed: vmById, foundIn: ['site'] } as const
export const changesVm = { ...onVm, changes: true, shownBy: 'godwit vm show' } as const

export const awaited = z
  .array(z.strictObject({ name: typedName, bytes: z.int().min(0) }))
  .max(DISKS_MAX)
  .optional()
  .describe('images that the site lacks, and that a dry run takes as downloaded')

const supposedVm = z.strictObject({
  id: z.string().regex(VM_ID),
  name: z.string().max(NAME_LENGTH_MAX),
  spec: z.string().max(SPEC_BYTES_MAX),
  host: z.string().max(64),
  bytes: z.number().min(0),
  wanted: z.enum(['running', 'stopped']),
})
export const earlier = z
  .array(supposedVm)
  .max(EARLIER_STEPS_MAX)
  .optional()
  .describe('of a dry run: the `supposed` of earlier answers, which count as placed')
export const undrained = z
  .literal(true)
  .optional()
  .describe('of a dry run: the drain of the named host counts as ended')
export const supposed = z
  .object(supposedVm.shape)
  .optional()
  .describe('of a dry run with `earlier`: the VM as it would be placed')

/** The type that each table of operations satisfies. */
export type Rows = Record<string, Operation>

/**
 * The peers that may send a request:
 *
 * - `mesh`: every admitted peer.
 * - `site`: the peers of this site.
 * - `home`: the peers of this site and of the VM's home site.
 * - `destination`: the peers of this site, and the host to which the VM moves.
 * - `source`: the peers of this site, and the host of another site from which the VM came.
 */
export type Askers = 'mesh' | 'site' | 'home' | 'destination' | 'source'
