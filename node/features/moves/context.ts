/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: costs.ts, host/former-home.ts, host/live-checks.ts,
 * host/standby-chunks.ts, planned-steps.ts, plans/plans.ts, recorded-moves.ts, start-here.ts.
 */
import type { Routine } from '../../base/routine.ts'
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { Moves } from './host/moves.ts'
import type { VmId } from '../../../protocols/ids.ts'

export type Context = OfImages &
  OfPlacement &
  OfVms & {
    readonly moves: Moves
    readonly points: {
      readonly holdings: { vms(): VmId[] }
      readonly resolver: { resolveNewest(vm: VmId): Routine<unknown> }
    }
  }
export type Handlers = HandlersOf<Context>
