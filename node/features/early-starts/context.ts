/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: drill-reads.ts, early-points.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfPoints } from '../points/context.ts'

export type Context = OfImages & OfPoints
export type Handlers = HandlersOf<Context>
