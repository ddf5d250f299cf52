/** Defines the parts of the peer that this feature can use. The feature may import only the features named here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfBackups } from '../backups/context.ts'
import type { Context as OfFleets } from '../fleets/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfNetworks } from '../networks/context.ts'
import type { Context as OfPoints } from '../points/context.ts'

export type Context = OfBackups & OfFleets & OfImages & OfNetworks & OfPoints
export type Handlers = HandlersOf<Context>
