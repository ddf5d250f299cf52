/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: addresses.ts, former-addresses.ts, tunnels.ts, ways.ts.
 */
import type { Context as OfPeer, HandlersOf } from '../../toolkit/context.ts'
import type { Tunnels } from './tunnels/tunnels.ts'
import type { Routing } from './routing/routing.ts'

export type Context = OfPeer & {
  readonly routing: Routing
  readonly tunnels: Tunnels
}
export type Handlers = HandlersOf<Context>
