/** Operations that reach into a guest (operations.ts). */
import { z } from 'zod'
import type { Channel } from '../../../protocols/transport.ts'
import { DEAD_ENDS, SIGNS } from '../../vm/boot-trial.ts'
import { flag, named, nothing, onVm, type Rows, typedName } from './row.ts'

/** The shared parameters of access to a guest. `by` is the operator's name as it is shown to other operators. */
export const visit = named.extend({ by: z.string().max(64).default('') })
/** The ticket with which `guest.connect` opens the channel to the VM's host. */
export const ticket = z.object({
  peer: z.string(),
  host: z.string(),
  vm: z.string(),
  ticket: z.string(),
  mayBeBooting: z.boolean().optional().describe('the guest was started in the last few minutes'),
})
export const sidecar = z.string().max(32).optional()
export const fileAction = z.enum(['ls', 'get', 'tar'])
/** A NUL character is refused, because it would end the path early. */
export const guestPath = z
  .string()
  .max(4_096)
  .regex(/^\/[^\0]*$/)
const entersGuest = {
  answer: ticket,
  kind: 'guest-ticket',
  changes: true,
  reaches: 'guest',
  ...onVm,
} as const

/** A code of a later release counts as absent. */
const codeOf = <T extends object>(table: T) =>
  z
    .enum(Object.keys(table) as (keyof T & string)[])
    .optional()
    .catch(undefined)

/** This answer holds what one look at a running guest has found (node/vm/boot-trial.ts). */
export const life = z.object({
  boot: z.string().max(128).describe('changes with each start and each reset of the guest'),
  sign: codeOf(SIGNS).describe('the sign of life that the guest has just given'),
  deadEnd: codeOf(DEAD_ENDS).describe('where its boot has stopped'),
})

export const VM_ACCESS = {
  'vm.life': { params: named, answer: life, kind: 'life', changes: false, ...onVm },
  'vm.logs': {
    params: named.extend({
      lines: z.int().min(1).max(1000).default(100),
      /**
       * The position from which to follow the log: empty at first, then the `cursor` of the previous answer. If it is
       * given, the answer has `text` instead of `lines`.
       */
      after: z.string().max(100).optional(),
    }),
    answer: z.object({
      lines: z.array(z.string()),
      text: z.string().optional(),
      cursor: z.string().optional(),
      hasMore: z.boolean().optional(),
      isCut: z.boolean().optional(),
    }),
    kind: 'log',
    changes: false,
    reaches: 'serial-log',
    ...onVm,
  },
  'vm.console': {
    params: visit.extend({ take: flag, watch: flag }),
    ...entersGuest,
  },
  'vm.screen': { params: visit, ...entersGuest },
  'vm.exec': {
    params: visit.extend({ command: z.array(z.string().max(16_384)).min(1).max(256), sidecar }),
    ...entersGuest,
  },
  /** Copies a tar archive into or out of a container, whether it runs or is off. */
  'vm.cp': {
    params: visit.extend({
      path: z
        .string()
        .max(4_096)
        .regex(/^\/[^\0]*$/),
      entry: z
        .string()
        .max(256)
        .optional()
        .describe('the archive goes in, and has this one name at its top, or is the content of a folder: .'),
      keepsOwners: flag,
      sidecar,
    }),
    ...entersGuest,
  },
  /** Forwards one TCP connection to a port of the guest. */
  'vm.forward': {
    params: visit.extend({ port: z.int().min(1).max(65_535) }),
    ...entersGuest,
    answer: ticket.extend({
      id: z.string(),
      user: z.string().optional().describe('the user for SSH, if `vm create` has set up the login'),
    }),
  },
  /** Lists or reads files in a recovery point, by default the newest. A holder of the point answers. */
  'vm.files': {
    params: visit.extend({
      point: typedName.optional(),
      action: fileAction,
      path: guestPath,
      filesystem: typedName.optional(),
      sidecar,
    }),
    ...entersGuest,
  },
  'vm.addresses': {
    params: named,
    answer: z.object({
      addresses: z.array(
        z.object({ address: z.string(), mac: z.string(), source: z.enum(['agent', 'neighbour']) }),
      ),
      forwards: z.array(
        z.object({
          protocol: z.enum(['tcp', 'udp']),
          address: z.string(),
          port: z.number(),
          guestPort: z.number(),
        }),
      ),
      ssh: z.string(),
      atNextStart: z.array(z.string()).optional().describe('keys of its spec that wait for a restart'),
    }),
    kind: 'vm-addresses',
    changes: false,
    ...onVm,
  },
  /**
   * Opens the channel that a ticket is for. Only the control socket serves it (CONNECT in
   * node/endpoints/control/protocol.ts).
   */
  'guest.connect': {
    params: nothing.extend({ peer: z.string().max(64), ticket: z.string().length(32) }),
    answer: z.custom<Channel>(),
    kind: 'channel',
    changes: false,
    reaches: 'guest',
  },
} as const satisfies Rows
