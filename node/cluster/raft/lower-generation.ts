/**
 * Decides when a log is given up for a generation with a lower number, which the mesh has registered
 * (node/state/generations.ts). Members of that generation that do not know of the registration yet give way to the
 * higher number. If both sides did so, no log would be left.
 *
 * Invariant: a log gives way downwards only to a generation that still has a leader well after the two have met.
 */
import type { Message } from '../../../protocols/raft/messages.ts'

/**
 * How long a rival generation with a lower number must show a leader before this peer gives up its log for it. It
 * exceeds the delay of messages in flight, and the time that followers take to notice a lost leader.
 */
export const LED_MS = 5_000
/**
 * If the rival generation of the log with the lower number is silent for longer than this, the wait for LED_MS starts
 * over.
 */
const SILENT_MS = 30_000

export class LowerGeneration {
  #led = { generation: 0, sinceMs: 0, lastMs: -Infinity }

  /**
   * Records a Raft message from a lower generation of the group that the mesh has registered. Each recovery of a group
   * starts a new generation.
   * @returns Whether this peer's log should be given up for that generation.
   */
  hear({ generation, kind, term }: Message, nowMs: number): boolean {
    const isTold = kind === 'MsgAppResp' && term === 0
    if (!isTold && kind !== 'MsgApp' && kind !== 'MsgHeartbeat') return false
    const goesOn = generation === this.#led.generation && nowMs - this.#led.lastMs < SILENT_MS
    this.#led = { generation, sinceMs: goesOn ? this.#led.sinceMs : nowMs, lastMs: nowMs }
    return nowMs - this.#led.sinceMs >= LED_MS
  }
}
