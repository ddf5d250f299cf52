/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: access.ts, all-vms.ts, automatic-failover.ts, changes.ts, creation.ts, deletion.ts,
 * fleet-locks.ts, list.ts, lost-source.ts, own-rule.ts, secrets.ts, show.ts, unmade-disk.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfNetworks } from '../networks/context.ts'
import type { Context as OfPlacement } from '../placement/context.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { HealthWatcher } from './health/watcher.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Done } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'

export type Context = OfImages &
  OfNetworks &
  OfPlacement & {
    readonly health: HealthWatcher
    readonly powerCommands: PowerCommands
    /** The part of node/features/moves/host/moves.ts with which commands on a VM take account of its move. */
    readonly moves: {
      activeMove(vm: VmId): string | undefined
      admit(move: string): (() => void) | undefined
      cancelling(vm: VmId): string | undefined
      readonly siteTies: {
        join<T>(vm: Pick<SiteVm, 'id' | 'name' | 'spec'>, commit: Routine<T>): Routine<T>
      }
    }
    /** The part of node/features/failover/roles.ts with which commands on a VM take account of its leases. */
    readonly pairs: {
      readonly leases: {
        leasedFrom(vm: VmId): PeerId | undefined
        isWaiting(vm: VmId): boolean
        force(vm: VmId, done: Done<void>): void
      }
    }
  }
export type Handlers = HandlersOf<Context>

/** The commands that wait for a VM of this host to start or stop. A move of that VM is refused meanwhile. */
type PowerCommands = Map<VmId, { readonly command: string }>
