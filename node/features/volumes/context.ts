/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: host-volumes.ts, views.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { HostVolumes } from './host-volumes.ts'

export type Context = OfImages &
  OfPoints &
  OfVms & {
    readonly volumes: HostVolumes
  }
export type Handlers = HandlersOf<Context>
