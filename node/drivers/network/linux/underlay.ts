/** What the tunnels give to routers. */
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Namespace } from './namespace.ts'

export type Underlay = {
  /**
   * Gives the router the device `vx`, which is up, or adopts the one that it has. A packet for `via addressOf(HOST) dev vx onlink` then
   * reaches that host's router. `replaced`: the device had to be made again, and has lost its routes.
   */
  attach(network: string, router: Namespace, replaced: () => void): Promise<void>
  /** Before the router's namespace is removed. */
  detach(network: string): Promise<void>
  addressOf(host: PeerId): string
}
