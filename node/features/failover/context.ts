/**
 * Defines the parts of the peer that the failover feature can use. The feature may import only the features that are
 * named here.
 *
 * Other features may import: lost-site/mesh-log.ts, lost-site/recovered.ts, lost-site/remains.ts,
 * lost-site/removed-hosts.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfBackups } from '../backups/context.ts'
import type { Context as OfEarlyStarts } from '../early-starts/context.ts'
import type { Context as OfEstates } from '../estates/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { Pairs } from './roles.ts'

export type Context = OfBackups &
  OfEarlyStarts &
  OfEstates &
  OfImages &
  OfMesh &
  OfMoves &
  OfPlacement &
  OfPoints &
  OfVms & {
    readonly pairs: Pairs
  }
export type Handlers = HandlersOf<Context>
