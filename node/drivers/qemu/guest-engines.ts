/** Remembers what runs each guest, and its CPU (engine.ts). Neither changes while the guest's QEMU lives. */
import type { Engine, Platform } from '../../../protocols/move/messages.ts'
import { engineOf } from './engine.ts'
import type { Guest } from './guest.ts'

/** QEMU answers in some milliseconds. One that hangs must not hold up the adoption of other guests. */
const ANSWER_MS = 5_000

export class GuestEngines {
  readonly #known = new WeakMap<Guest, Required<Engine>>()
  readonly #asked = new WeakSet<Guest>()

  /** Never fails: the QEMU of a guest that has not answered is asked again when its engine is needed. */
  async learn(guest: Guest): Promise<void> {
    this.#asked.add(guest)
    try {
      const { qmp } = (await guest.access()) ?? {}
      if (qmp !== undefined)
        this.#known.set(
          guest,
          await engineOf({ execute: (command, args) => qmp.execute(command, args, ANSWER_MS) }),
        )
    } catch {
      // Until it answers, the guest moves only when it is off.
    }
    this.#asked.delete(guest)
  }

  /** @param guest Undefined for a VM that does not run. */
  of(guest: Guest | undefined, host: Platform | undefined): Engine | undefined {
    if (guest === undefined) return host && { driver: host.driver, version: host.version }
    const engine = this.#known.get(guest)
    if (engine === undefined && !this.#asked.has(guest)) void this.learn(guest)
    return engine && withReachableBits(engine, host)
  }
}

/** Before layout 3 a guest claims 40 bits, also on a host with 39. It cannot be using more than its host has. */
export function withReachableBits(engine: Required<Engine>, host: Platform | undefined): Engine {
  const { cpu, driver } = engine
  if (host?.driver !== driver) return engine
  return { ...engine, cpu: { ...cpu, addressBits: Math.min(cpu.addressBits, host.cpu.addressBits) } }
}
