/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: records.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfHosts } from '../hosts/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'

export type Context = OfHosts & OfMesh & OfMoves & OfPlacement
export type Handlers = HandlersOf<Context>
