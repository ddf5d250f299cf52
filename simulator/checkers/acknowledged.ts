/**
 * Compares the answers that operators got with the state of the mesh at the end. A group that was recovered or
 * restored may have lost commits that only other peers had, except for what hosts run: then only VMs that ran at some
 * time must exist.
 */
import type { Outcome } from '../../protocols/outcome.ts'
import { reportWanted } from '../operators.ts'
import { Violation } from '../scenario.ts'
import { NoLostWrite } from './no-lost-write.ts'

/** A VM as the newest log of its site records it. */
export type Recorded = {
  readonly id: string
  readonly name: string
  readonly site: string
  readonly host: string
  readonly wanted: string
}
type Records = ReadonlyMap<string, Recorded>

export class Acknowledged {
  readonly vms = new Map<string, { readonly id: string; readonly name: string; readonly site: string }>()
  /** Peers whose removal was requested. */
  readonly removed = new Set<string>()
  /** VMs of which an operator has deleted a kept copy: the disks that stay on a host after the VM has left. */
  readonly deletedCopies = new Set<string>()
  readonly #deleted = new Set<string>()
  readonly #lost = new Set<string>()
  readonly #forced = new Set<string>()
  mayRemove = true
  readonly #wants = new NoLostWrite<Records>()

  created(id: string, name: string, site: string): void {
    this.vms.set(id, { id, name, site })
  }

  /** Allows a VM to be missing, because an older backup has replaced every log that recorded it. */
  loses(id: string): void {
    this.#lost.add(id)
  }

  /** Notes that an operator has forced an action on the VM, by confirming a fact that no log records. */
  forces(id: string): void {
    this.#forced.add(id)
  }

  isForced(id: string): boolean {
    return this.#forced.has(id)
  }

  /** From now on no further peer is removed. */
  removesNoMore(): void {
    this.mayRemove = false
  }

  /** Returns whether an operator has deleted the VM. A backup may still bring its record back, without its disks. */
  isDeleted(id: string): boolean {
    return this.#deleted.has(id)
  }

  deletes(id: string): void {
    this.#deleted.add(id)
  }

  wants(id: string, wanted: string): (outcome: Outcome<unknown>) => void {
    const answered = this.#wants.asked({
      group: 'vms',
      subject: id,
      what: `${id} ${wanted}`,
      // A deleted VM is stopped first, and its record stays until its host has done so.
      holds: (all) => !all.has(id) || this.#deleted.has(id) || all.get(id)?.wanted === wanted,
    })
    return (outcome) => reportWanted(outcome, answered)
  }

  /**
   * Checks that every created VM still exists, in the power state that was last acknowledged.
   * @throws Violation
   */
  check(
    records: Records,
    { ran, isLossy }: { readonly ran: ReadonlySet<string>; readonly isLossy: boolean },
  ): void {
    for (const { id, name, site } of this.vms.values()) {
      if (records.has(id) || this.#deleted.has(id) || this.#lost.has(id) || (isLossy && !ran.has(id)))
        continue
      throw new Violation('nothing is lost', `${name} (${id}) was created at ${site}, and no site knows it`)
    }
    if (!isLossy) this.#wants.check('vms', 'the mesh', records)
  }
}
