/**
 * Checks that a VM never runs twice (promise 3 of docs/internals/design.md). The checker sees the processes of the
 * guests on the simulated hosts, whatever the peers believe.
 */
import type { RunningGuest } from '../hypervisor.ts'
import { Violation } from '../scenario.ts'

export class OneOwner {
  readonly #running: () => Iterable<RunningGuest>
  readonly #version: () => number
  readonly #isForced: (vm: string) => boolean
  #seen = -1

  /**
   * @param running The guests whose processes run now, on all hosts.
   * @param version Changes whenever a guest started or ended: checking every guest after every event would cost more
   * than the events.
   * @param isForced Whether an operator has forced the VM to run, which its record marks as unsafe.
   */
  constructor(
    running: () => Iterable<RunningGuest>,
    version: () => number,
    isForced: (vm: string) => boolean = () => false,
  ) {
    this.#isForced = isForced
    this.#running = running
    this.#version = version
  }

  /** @throws Violation if a VM runs on two hosts and no operator has forced that. */
  check(): void {
    const version = this.#version()
    if (version === this.#seen) return
    this.#seen = version
    const hosts = new Map<string, RunningGuest>()
    for (const guest of this.#running()) {
      const other = hosts.get(guest.vm)
      if (other !== undefined && !this.#isForced(guest.vm))
        throw new Violation('one owner', `${guest.vm} runs on ${placeOf(other)} and ${placeOf(guest)}`)
      hosts.set(guest.vm, guest)
    }
  }
}

const placeOf = ({ host, epoch }: RunningGuest): string => `${host} (epoch ${epoch.join('.')})`
