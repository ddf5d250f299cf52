/**
 * Defines the parts of the peer that the fleets feature can use. The feature may import only the features that are
 * named here.
 *
 * Other features may import: revision-copies.ts, revisions.ts, rules/signed.ts, views.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'

export type Context = OfImages & OfPlacement & OfPoints & OfVms
export type Handlers = HandlersOf<Context>
