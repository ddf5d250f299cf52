/**
 * A pair: the host of a VM, and the *standby* that holds a synchronous copy of its disks (docs/internals/design.md,
 * Failover). The VM's host is the only writer of a pair's *terms*, the record of its standby and state. It numbers
 * them, writes them to its own disk, and then proposes them to the site's log.
 *
 *   behind ──the copy has caught up──▶ synced ──a takeover is possible──▶ armed
 *      ◀─────── the copy fails ────────   ◀────────── no longer ──────────
 */
import { compareEpochs, epoch, type Epoch } from './epoch.ts'
import { peerId, ulid } from './ids.ts'
import { boolean, integer, type Of, oneOf, optional, record } from './shape.ts'

const pairNumber = integer(0, 2 ** 48)
export const siteGeneration = integer(0, 2 ** 40)

export const PAIR_TERMS = {
  /** The VM's epoch. Under a later epoch the standby's copy counts as behind, whatever `state` says. */
  epoch,
  /** The version of this record. A higher number replaces it, so a late proposal has no effect. */
  n: pairNumber,
  state: oneOf('behind', 'synced', 'armed'),
  standby: optional(peerId),
  /** The id of the synchronous copy that the standby has, or is to make. */
  copy: optional(ulid),
  /** Whether the VM's memory and CPUs are reserved at the standby. Its disk space always is. */
  reserves: boolean,
}

/**
 * A VM's pair of host and standby, as the site's log stores it. `generation` is the log's generation when the record
 * was set. A record of another generation allows no takeover.
 */
export const pair = record({ ...PAIR_TERMS, generation: siteGeneration })
export type Pair = Of<typeof pair>

/**
 * How operators see the synchronous copy of a VM.
 *
 *   armed        in sync, and the standby takes the VM when its host is lost
 *   in-sync      each flushed write is on both hosts
 *   disarming    it was armed, and its site has not recorded that it no longer is. Its guest may be waiting
 *   catching-up, out-of-sync, off   the copy is behind; `off`: because no guest runs
 */
export const COPY_STATES = ['out-of-sync', 'armed', 'in-sync', 'disarming', 'catching-up', 'off'] as const

/** Identifies one period during which a VM was armed for automatic failover. */
export const ARMING = { epoch, n: pairNumber }
export type Arming = { readonly epoch: Epoch; readonly n: number }

/** Returns a negative number if `a` is the earlier arming, and 0 if both are the same. */
export const compareArmings = (a: Arming, b: Arming): number => compareEpochs(a.epoch, b.epoch) || a.n - b.n
