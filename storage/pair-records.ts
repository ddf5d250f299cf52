/**
 * The records that a VM's host and its standby (protocols/pairs.ts) keep in their stores. A host syncs each record
 * before it acts on it.
 */
import { codec } from '../protocols/codec.ts'
import { epoch } from '../protocols/epoch.ts'
import { peerId, ulid, vmId } from '../protocols/ids.ts'
import { ARMING, PAIR_TERMS, siteGeneration } from '../protocols/pairs.ts'
import { boolean, integer, type Of, optional, record } from '../protocols/shape.ts'

/**
 * The incarnation of the data folder when the record was written (node/cluster/data-folder/binding.ts). If the folder
 * has been restored since, the synchronous copy and the VM's disks no longer match.
 */
const incarnation = integer(0, 2 ** 40)

/**
 * The record `pair/<vm>`: the newest state of the VM's pairing with its standby that the VM's host has set. The site's
 * log may not have that state yet.
 */
const pairNoteShape = record({
  vm: vmId,
  ...PAIR_TERMS,
  incarnation,
  /**
   * The lease of a VM that is armed for automatic takeover by its standby. The host records it before it proposes to
   * arm the VM, and keeps it until it is certain that this arming cannot lead to a takeover.
   */
  lease: optional(record({ ...ARMING, generation: siteGeneration, standby: peerId })),
})
export type PairNote = Of<typeof pairNoteShape>
export const pairNote = codec('pair note', pairNoteShape)

/**
 * The record `standby/<vm>`: this host keeps a synchronous copy for the host that owns the VM in `epoch`. The record
 * `holder/<vm>` has the same shape, for a peer that may take the VM over from its replica. Its generations are those of
 * the mesh's log, and `takes` names a recovery point.
 */
const standbyNoteShape = record({
  vm: vmId,
  epoch,
  incarnation,
  /**
   * The generation and index of the site's log when the VM's synchronous copy was last opened. An older state of that
   * log never ends the copy.
   */
  generation: siteGeneration,
  index: integer(0, 2 ** 52),
  /**
   * An arming turns on automatic takeover of the VM. This standby refuses to renew leases for the arming recorded here,
   * and for all earlier armings. If `takes` is set, this host may have proposed a takeover from the copy that `takes`
   * names. Otherwise it has promised never to propose a takeover. `isWaived` means that it had made that promise, and
   * the takeover was forced.
   */
  bar: optional(
    record({ ...ARMING, generation: siteGeneration, takes: optional(ulid), isWaived: optional(boolean) }),
  ),
})
export type StandbyNote = Of<typeof standbyNoteShape>
export const standbyNote = codec('standby note', standbyNoteShape)
