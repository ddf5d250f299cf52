/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: hand-over.ts, heir.ts, sole-copies.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'

export type Context = OfImages & OfMesh & OfMoves & OfPlacement & OfPoints & OfVms
export type Handlers = HandlersOf<Context>
