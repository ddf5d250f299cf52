/** Bounds the packets in flight on the mesh path, because Raft's messages wait behind them. Beyond it they are dropped, as by a full line. */

/** 13 Mbit/s at 80 ms, and a second of a line of 1 Mbit/s. */
const WINDOW_BYTES = 128 * 1024
const ACK_BYTES = WINDOW_BYTES / 8
/** Probes and handshakes are no larger, and have some more room. */
const SMALL_BYTES = 148
/** Acknowledgements are lost with their connection, so a full window lets a packet through this often. */
const STALLED_MS = 250

export class PacketWindow {
  #sent = 0
  #sentMs = 0
  #acknowledged = 0
  #reported = 0

  /** `sent` for the packet's frame; undefined if it is to be dropped. */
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

  /** Whether to acknowledge a packet. The count of a peer that has restarted goes back. */
  receive(sent: number): boolean {
    if (sent >= this.#reported && sent - this.#reported < ACK_BYTES) return false
    this.#reported = sent
    return true
  }
}
