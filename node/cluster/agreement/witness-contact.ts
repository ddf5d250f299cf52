/**
 * Tracks whether this host hears its site's witness in another site. Membership takes too long to notice a cut WAN, and
 * only the leader gets answers to heartbeats, so the host polls the witness itself, for as long as `hears` is called.
 *
 *   heard ──no answer for SILENT_MS──▶ silent ──answers for STEADY_MS without such a gap──▶ heard
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { ARM_AFTER_MS } from '../../../protocols/limits.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { askLogHolder } from './site-copy-placement.ts'

const ASK_MS = 900
/**
 * The time without an answer after which the witness is silent. It exceeds a round trip with two retransmissions. It is
 * no longer than it takes to arm a VM for automatic failover, so no VM is armed before the first answer.
 */
const SILENT_MS = ARM_AFTER_MS
/**
 * A silent witness must answer for this long to count again, so that a flapping link enables no VM's automatic
 * failover.
 */
const STEADY_MS = 10_000

type Ports = { readonly clock: Clock; readonly transport: Transport }
type Contact = { readonly peer: PeerId; askedMs: number; waitsSinceMs: number; silentMs: number }

export class WitnessContact {
  readonly #group: string
  readonly #ports: Ports
  #contact: Contact | undefined

  constructor(group: string, ports: Ports) {
    this.#group = group
    this.#ports = ports
  }

  /** Polls the witness, and returns whether it is heard. Call it about once a second. */
  hears(peer: PeerId): boolean {
    const nowMs = this.#ports.clock.nowMs()
    if (this.#contact?.peer !== peer)
      this.#contact = { peer, askedMs: -Infinity, waitsSinceMs: Infinity, silentMs: -Infinity }
    const contact = this.#contact
    if (nowMs - contact.waitsSinceMs >= SILENT_MS) contact.silentMs = nowMs
    if (nowMs - contact.askedMs >= ASK_MS) {
      contact.askedMs = nowMs
      contact.waitsSinceMs = Math.min(contact.waitsSinceMs, nowMs)
      askLogHolder(this.#ports.transport, peer, { kind: 'offer', group: this.#group }, (answer) => {
        if (answer.ok && answer.value.keeps) contact.waitsSinceMs = Infinity
      })
    }
    return nowMs - contact.silentMs >= STEADY_MS
  }
}
