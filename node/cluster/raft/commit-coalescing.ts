/**
 * Holds back messages that carry only a newer commit index, because the next entries carry it too. Without this, half
 * of the messages of a busy group would have no other content.
 *
 * No client is delayed: the leader answers the client itself, and followers apply at most COMMIT_WAIT_MS later.
 */
import { COMMIT_WAIT_MS } from '../../../protocols/limits.ts'
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'

type Ports = {
  send(message: Message): void
  later(delayMs: number, run: () => void): void
}

export class CommitCoalescing {
  readonly #ports: Ports
  /** The newest delayed message to each member. */
  #held = new Map<MemberId, Message>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  send(message: Message): void {
    if (message.kind !== 'MsgApp') return this.#ports.send(message)
    if (message.entries.length > 0) {
      this.#held.delete(message.to)
      return this.#ports.send(message)
    }
    if (this.#held.size === 0) this.#ports.later(COMMIT_WAIT_MS, () => this.#sendHeld())
    this.#held.set(message.to, message)
  }

  #sendHeld(): void {
    const held = this.#held
    this.#held = new Map()
    for (const message of held.values()) this.#ports.send(message)
  }
}
