/** What this feature sees of its peer. It may import only the features that it names here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'

export type Context = OfMoves & OfPlacement
export type Handlers = HandlersOf<Context>
