/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: stand-ins.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfBackups } from '../backups/context.ts'
import type { Context as OfNetworks } from '../networks/context.ts'
import type { Context as OfPoints } from '../points/context.ts'

export type Context = OfBackups & OfNetworks & OfPoints
export type Handlers = HandlersOf<Context>
