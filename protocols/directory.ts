/** Port: finds the peers that provide a key, over the DHT. Every implementation passes test/contracts/directory.ts. */
import type { PeerId } from './ids.ts'
import type { Done } from './outcome.ts'

export type Directory = {
  /** Publishes that this peer holds `key`, an image id. The implementation repeats it until `withdraw`. */
  provide(key: string): void
  withdraw(key: string): void
  /** Finds up to `limit` other peers that provide the key, searching for at most `timeoutMs`. */
  find(key: string, limit: number, timeoutMs: number, done: Done<PeerId[]>): void
}
