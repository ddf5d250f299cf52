/**
 * When a log gives way to a generation with a lower number, which the mesh has registered (node/state/generations.ts). Members of that
 * generation that do not know of the registration yet give way to the higher number. If both sides did so, no log would be left.
 *
 * Invariant: a log gives way downwards only to a generation that still has a leader well after the two have met.
 */
import type { Message } from '../../../protocols/raft/messages.ts'

/** Longer than messages are on their way, and than followers take to miss their leader. */
export const LED_MS = 5_000
/** After a longer silence the two generations meet anew. */
const SILENT_MS = 30_000

export class LowerGeneration {
  #led = { generation: 0, sinceMs: 0, lastMs: -Infinity }

  /** Notes a message of such a generation. @returns Whether to give way to it. */
  hear({ generation, kind, term }: Message, nowMs: number): boolean {
    const isTold = kind === 'MsgAppResp' && term === 0
    if (!isTold && kind !== 'MsgApp' && kind !== 'MsgHeartbeat') return false
    const goesOn = generation === this.#led.generation && nowMs - this.#led.lastMs < SILENT_MS
    this.#led = { generation, sinceMs: goesOn ? this.#led.sinceMs : nowMs, lastMs: nowMs }
    return nowMs - this.#led.sinceMs >= LED_MS
  }
}
