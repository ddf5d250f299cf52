/** The interface of the listener at which peers that are not admitted yet ask to join. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import type { Done } from '../../../protocols/outcome.ts'

export type JoinListener = {
  /** Starts listening for join requests. It does nothing if the listener is already open. */
  open(handler: (from: PeerId, hello: JoinHello, reply: Done<JoinWelcome>) => void, done: Done<void>): void
  close(): void
  /** Returns the listener's multiaddrs with this peer's id, even while the listener is closed. */
  addresses(): string[]
}
