/** Port: the address at which peers that are not admitted yet ask to join. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { JoinHello, JoinWelcome } from '../../../protocols/join/messages.ts'
import type { Done } from '../../../protocols/outcome.ts'

export type JoinListener = {
  /** Does nothing when it is open already. */
  open(handler: (from: PeerId, hello: JoinHello, reply: Done<JoinWelcome>) => void, done: Done<void>): void
  close(): void
  /** Multiaddrs with this peer's id, also while the join listener is closed. */
  addresses(): string[]
}
