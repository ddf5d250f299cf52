/** Defines the parts of the peer that this feature can use. The feature may import only the features named here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfNetworks } from '../networks/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { Context as OfVolumes } from '../volumes/context.ts'
import type { DeletedData } from './host/deleted-data.ts'

export type Context = OfImages &
  OfNetworks &
  OfPoints &
  OfVms &
  OfVolumes & { readonly deletedData: DeletedData }
export type Handlers = HandlersOf<Context>
