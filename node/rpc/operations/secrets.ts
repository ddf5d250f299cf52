/**
 * Operations and questions about the sealed secrets of VMs (operations.ts, peer-questions.ts). None of them carries a
 * secret in plain text.
 */
import { z } from 'zod'
import { ENVELOPE_LENGTH_MAX, NAME_LENGTH_MAX, USER_DATA_LENGTH_MAX } from '../../../protocols/limits.ts'
import { changesVm, flag, named, onVm, type Rows, VM_ID } from './row.ts'

export const envelope = z
  .string()
  .max(ENVELOPE_LENGTH_MAX)
  .regex(/^[\w:-]+$/)
const name = z.string().max(NAME_LENGTH_MAX)

export const SECRET_OPERATIONS = {
  'vm.seal': {
    params: named.extend({
      envelope: envelope.describe('it replaces the one for the same site'),
      secrets: z.array(name).max(USER_DATA_LENGTH_MAX).describe('the names of its values'),
      dryRun: flag,
    }),
    answer: z.object({
      name: z.string(),
      sites: z.array(z.string()).describe('for which its secrets are sealed'),
    }),
    kind: 'vm-sealed',
    ...changesVm,
    reaches: 'guest',
  },
  /** Replaces the user data that a VM's host keeps. The guest gets it at its next start. */
  'vm.set-user-data': {
    params: named.extend({ userData: z.string().max(USER_DATA_LENGTH_MAX) }),
    answer: z.object({ name: z.string() }),
    kind: 'user-data-changed',
    ...changesVm,
    reaches: 'guest',
  },
  /** Compares values with the variables in a container's user data. Neither the values nor their digests leave the host. */
  'vm.compare-variables': {
    params: named.extend({
      key: z.string().min(16).max(64).describe('a random text'),
      digests: z
        .record(z.string().max(256), z.string().max(64))
        .describe('by name: HMAC-SHA-256 of the value under `key`, in hex'),
    }),
    answer: z.object({ differing: z.array(z.string()).describe('also the names that only one side has') }),
    kind: 'variables-compared',
    changes: false,
    secret: true,
    ...onVm,
  },
} as const satisfies Rows

const addsRecipient = {
  params: z.strictObject({ envelope, host: z.string().max(64) }),
  answer: z.object({ envelope: envelope.optional() }),
  changes: true,
} as const

export const SECRET_QUESTIONS = {
  /**
   * Adds a host of this site to the recipients of an envelope of sealed secrets. The answer has no envelope if the
   * answering host is not a recipient itself.
   */
  'secrets.share': { ...addsRecipient, askers: 'site' },
  /**
   * Asks a host of the site that keeps sealed secrets in escrow to add a spare host to their recipients. It does so
   * only if its site has made the spare's token, or is in the escrow of the spare's site.
   */
  'secrets.hand-over': { ...addsRecipient, askers: 'mesh' },
  /** Fails unless this host can open the secrets of a VM that is to move here. */
  'secrets.check': {
    params: z.strictObject({ vm: z.string().regex(VM_ID), name, project: name, envelope }),
    answer: z.unknown(),
    askers: 'home',
  },
} as const
