/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: jobs.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfFleets } from '../fleets/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfVms } from '../vms/context.ts'

export type Context = OfFleets & OfImages & OfMoves & OfVms
export type Handlers = HandlersOf<Context>
