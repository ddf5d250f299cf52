/** Checks that a guest's counter never goes back: after a move or a restart it continues from the count on its disk. */
import type { RunningGuest } from '../hypervisor.ts'
import { Violation } from '../scenario.ts'

export class GuestCounters {
  readonly #newest = new Map<string, RunningGuest>()

  /** Forgets the last value of a guest's counter, after the VM was restored to a recovery point. */
  forget(vm: string): void {
    this.#newest.delete(vm)
  }

  /**
   * Checks that the counter that each simulated guest increments is not lower than it was before for the same VM.
   * @throws Violation
   */
  check(guests: Iterable<RunningGuest>): void {
    for (const guest of guests) {
      const before = this.#newest.get(guest.vm)
      if (before !== undefined && guest.count < before.count) {
        const what = `${guest.vm} counted ${before.count} on ${before.host}, then ${guest.count} on ${guest.host}`
        throw new Violation('counting', what)
      }
      this.#newest.set(guest.vm, guest)
    }
  }
}
