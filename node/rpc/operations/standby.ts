/**
 * The requests that a VM's host sends to the peers that may take the VM over (peer-questions.ts): the standby that has
 * its synchronous copy, and the holder of its replica at another site.
 */
import { z } from 'zod'
import { epoch } from '../../../protocols/epoch.ts'
import { SITE_VMS_MAX, SPEC_BYTES_MAX, UNPROTECTED_WHY_MAX } from '../../../protocols/limits.ts'
import { point } from '../../../protocols/points.ts'
import { shaped } from './points.ts'
import { VM_ID } from './row.ts'
import { causeView } from '../cause-view.ts'

const vm = z.string().regex(VM_ID)
const session = z.string().max(64)
const why = z.string().max(UNPROTECTED_WHY_MAX)
/** Identifies the agreement between a VM's host and its standby, by VM, epoch and sequence number (protocols/pairs.ts). */
const terms = z.strictObject({ vm, epoch: shaped(epoch), n: z.int().min(0) })

export const PAIR_QUESTIONS = {
  /**
   * Renews leases: the standby will take over none of the confirmed VMs within TAKE_MS. `isStopping` means that the
   * standby's peer is stopping, and waits for the automatic failover of the VMs to be disarmed.
   */
  'pair.renew': {
    params: z.strictObject({ leases: z.array(terms).max(SITE_VMS_MAX) }),
    answer: z.object({ confirmed: z.array(vm).max(SITE_VMS_MAX), isStopping: z.boolean() }),
    askers: 'site',
  },
  /**
   * Asks the standby, after a recovery, to promise never to take the VM over under this failover agreement. `holds` is
   * the epoch of the caller's grant, the record that entitles it to run the VM.
   */
  'pair.waive': {
    params: terms.extend({ holds: shaped(epoch) }),
    answer: z.object({ isWaived: z.boolean() }),
    askers: 'site',
  },
  /**
   * Opens the synchronous copy for writing, and is repeated until the answer has an address. `isMissing` means that the
   * standby needs a recovery point to make the copy from.
   */
  'pair.open': {
    params: terms.extend({ copy: z.ulid(), point: shaped(point).optional() }),
    answer: z.object({
      isMissing: z.boolean(),
      address: z
        .object({
          host: z.string().regex(/^[\w.:%-]{1,64}$/),
          port: z.int().min(1).max(65_535),
          session,
          key: z.hex().max(128),
        })
        .optional(),
    }),
    askers: 'site',
  },
  /**
   * Asks the standby to fetch what a start of the VM needs. `userData` and `network` are hashes
   * (node/features/failover/pairing/readiness.ts). In the answer, `lacks` names what the standby's machine does not
   * have, and `fault` says why it cannot get an image, the user data or a secret. `cause` belongs to the first of
   * the two that is set.
   */
  'pair.prepare': {
    params: z.strictObject({ vm, network: z.hex().max(64), userData: z.hex().max(64).optional() }),
    answer: z.object({
      lacks: why.optional(),
      cause: causeView.optional(),
      fault: why.optional(),
      isFetching: z.boolean().optional(),
    }),
    askers: 'site',
  },
  /** Asks a host that is to get a lost VM what it lacks to start a guest of this spec. */
  'failover.start-check': {
    params: z.strictObject({ vm, spec: z.string().max(SPEC_BYTES_MAX), isDrill: z.boolean() }),
    answer: z.object({ lacks: why.optional(), cause: causeView.optional() }),
    askers: 'site',
  },
  /** Tells the standby that its synchronous copy has caught up with the VM's disks in this session. */
  'pair.settle': { params: z.strictObject({ vm, session }), answer: z.unknown(), askers: 'site' },
  /**
   * Asks the holder of a VM's replica to accept renewals of a new lease. `why` is set if it does not, for example because
   * it could not start the VM.
   */
  'lease.open': {
    params: terms.extend({ n: z.int().min(1) }),
    answer: z.object({ why: why.optional(), cause: causeView.optional() }),
    askers: 'home',
  },
  /**
   * Renews leases, each given as its VM, epoch and number. The answer lists the VMs whose renewal is refused. The holder
   * takes none of the others over within SITE_TAKE_MS. Both messages are terse, because they cross a WAN every few seconds.
   */
  'lease.renew': {
    params: z.strictObject({ of: z.array(z.tuple([vm, shaped(epoch), z.int().min(0)])).max(SITE_VMS_MAX) }),
    answer: z.array(vm).max(SITE_VMS_MAX),
    askers: 'mesh',
  },
  /** Asks the holder to promise never to take the VM over under this lease. `holds` is as in `pair.waive`. */
  'lease.waive': {
    params: terms.extend({ holds: shaped(epoch) }),
    answer: z.object({ isWaived: z.boolean() }),
    askers: 'home',
  },
} as const
