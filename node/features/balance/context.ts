/**
 * Defines the parts of the peer that the balance feature can use. The feature may import only the features that are
 * named here.
 *
 * Other features may import: loop.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'

export type Context = OfMoves & OfPlacement
export type Handlers = HandlersOf<Context>
