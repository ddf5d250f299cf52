/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: catalog.ts, choice-by-date.ts, copy.ts, files.ts, host/attachments.ts, host/capturer.ts,
 * host/delta-chains.ts, host/forked-spec.ts, host/held-points.ts, host/holdings.ts, host/orphaned-copies.ts,
 * host/points.ts, point-jobs.ts, proofs.ts, restore.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { Points } from './host/points.ts'

export type Context = OfImages &
  OfMoves &
  OfPlacement &
  OfVms & {
    readonly points: Points
  }
export type Handlers = HandlersOf<Context>
