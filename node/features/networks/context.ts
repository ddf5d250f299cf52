/** What this feature sees of its peer. It may import only the features that it names here. */
import type { Context as OfPeer, HandlersOf } from '../../toolkit/context.ts'
import type { Tunnels } from './tunnels/tunnels.ts'
import type { Routing } from './routing/routing.ts'

export type Context = OfPeer & {
  readonly routing: Routing
  readonly tunnels: Tunnels
}
export type Handlers = HandlersOf<Context>
