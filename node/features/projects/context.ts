/** What this feature sees of its peer. It may import only the features that it names here. */
import type { Context as OfPeer, HandlersOf } from '../../toolkit/context.ts'

export type Context = OfPeer
export type Handlers = HandlersOf<Context>
