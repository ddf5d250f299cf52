/** The interface through which routers use the tunnels between hosts. */
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Namespace } from './namespace.ts'

export type Underlay = {
  /**
   * Creates the router's VXLAN device `vx` and brings it up, or adopts an existing one. A packet routed `via
   * addressOf(HOST) dev vx onlink` then reaches that host's router. `replaced` is called if the device had to be
   * recreated, and so has lost its routes.
   */
  attach(network: string, router: Namespace, replaced: () => void): Promise<void>
  /** Removes the router's VXLAN device. Call it before the router's namespace is removed. */
  detach(network: string): Promise<void>
  addressOf(host: PeerId): string
}
