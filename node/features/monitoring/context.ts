/** Defines the parts of the peer that this feature can use. The feature may import only the features named here. */
import type { Counters } from '../../observation/counters.ts'
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfBalance } from '../balance/context.ts'
import type { Context as OfFailover } from '../failover/context.ts'
import type { Context as OfFleets } from '../fleets/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { Context as OfNetworks } from '../networks/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { Context as OfVolumes } from '../volumes/context.ts'

export type Context = OfBalance &
  OfFailover &
  OfFleets &
  OfImages &
  OfMesh &
  OfNetworks &
  OfPlacement &
  OfPoints &
  OfVms &
  OfVolumes & { readonly counts: Counters }
export type Handlers = HandlersOf<Context>
