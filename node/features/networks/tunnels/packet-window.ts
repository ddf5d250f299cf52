/**
 * Limits the guest packets in flight on the peers' own connection (the mesh path), because Raft's messages queue behind
 * them. Packets beyond the limit are dropped, as on a congested link.
 */

/** The most bytes in flight. That allows 13 Mbit/s at a round trip of 80 ms, and takes one second on a link of 1 Mbit/s. */
const WINDOW_BYTES = 128 * 1024
const ACK_BYTES = WINDOW_BYTES / 8
/** The largest size of a probe or handshake. Packets up to this size may exceed the window a little. */
const SMALL_BYTES = 148
/**
 * The interval at which a full window still lets one packet through, because acknowledgements are lost when their
 * connection closes.
 */
const STALLED_MS = 250

export class PacketWindow {
  #sent = 0
  #sentMs = 0
  #acknowledged = 0
  #reported = 0

  /**
   * Counts a guest packet as in flight. Returns the total bytes sent so far, which the packet's frame carries as
   * `sent`, or `undefined` if the packet must be dropped.
   */
  admit(bytes: number, nowMs: number): number | undefined {
    const room = WINDOW_BYTES + (bytes <= SMALL_BYTES ? ACK_BYTES : 0)
    if (this.#sent - this.#acknowledged >= room && nowMs - this.#sentMs < STALLED_MS) return undefined
    this.#sentMs = nowMs
    this.#sent += bytes
    return this.#sent
  }

  acknowledge(sent: number): void {
    if (sent <= this.#sent) this.#acknowledged = sent
  }

  /**
   * Returns whether to acknowledge a packet. A lower count than before is always acknowledged, because it means that
   * the sender has restarted.
   */
  receive(sent: number): boolean {
    if (sent >= this.#reported && sent - this.#reported < ACK_BYTES) return false
    this.#reported = sent
    return true
  }
}
