/** What the two hosts of a pair (protocols/pairs.ts) keep in their stores. Each record is synced before anything follows from it. */
import { codec } from '../protocols/codec.ts'
import { epoch } from '../protocols/epoch.ts'
import { peerId, ulid, vmId } from '../protocols/ids.ts'
import { ARMING, PAIR_TERMS, siteGeneration } from '../protocols/pairs.ts'
import { boolean, integer, type Of, optional, record } from '../protocols/shape.ts'

/** Of the data folder (node/cluster/data-folder/binding.ts). In a folder that was restored since, a copy and the VM's disks no longer match. */
const incarnation = integer(0, 2 ** 40)

/** `pair/<vm>`: the newest terms that the VM's host has set. The site's log may not have them yet. */
const pairNoteShape = record({
  vm: vmId,
  ...PAIR_TERMS,
  incarnation,
  /** From before the host proposes terms that arm the VM until it is certain that no take follows from them. */
  lease: optional(record({ ...ARMING, generation: siteGeneration, standby: peerId })),
})
export type PairNote = Of<typeof pairNoteShape>
export const pairNote = codec('pair note', pairNoteShape)

/** `standby/<vm>`: this host keeps a copy for the VM's host of that epoch. */
const standbyNoteShape = record({
  vm: vmId,
  epoch,
  incarnation,
  /** Of the site's log when the copy was last opened. An older state of that log ends no copy. */
  generation: siteGeneration,
  index: integer(0, 2 ** 52),
  /**
   * This host renews no lease up to these terms. With `takes` it may have proposed a take of that copy; without, it never does.
   * `isWaived`: it had promised not to, and that take was by force.
   */
  bar: optional(
    record({ ...ARMING, generation: siteGeneration, takes: optional(ulid), isWaived: optional(boolean) }),
  ),
})
export type StandbyNote = Of<typeof standbyNoteShape>
export const standbyNote = codec('standby note', standbyNoteShape)
