/** The two inputs of placement: a VM's request, and a host. hosts.ts makes both. */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { VmRecord } from '../../protocols/vm-record.ts'
import type { Demand, HostLoad } from '../state/capacity.ts'
import type { MeshState } from '../state/mesh.ts'
import type { SiteState } from '../state/site.ts'
import type { Rules } from '../vm/placement-rules.ts'
import type { Cause } from '../../protocols/causes.ts'

export type PlaceRequest = Demand & {
  /** The VM's name, for messages. */
  readonly vm: string
  /** The VM's spec as it is stored. */
  readonly spec?: string
  readonly id?: VmId | undefined
  /** The VM whose recovery point has the spec, for a clone or a fork. */
  readonly original?: VmId | undefined
  readonly devices?: readonly string[] | undefined
  readonly rules?: Rules | undefined
  /** The VMs that will move after this VM, so that its `together` rules ignore where they are. */
  readonly following?: readonly VmId[]
  /**
   * Whether the request is for a move. The move's source has then checked the `together` rules that keep VMs at one
   * site, because only the source knows which other VMs will follow.
   */
  readonly isMove?: boolean
  /** Whether `vm create` makes the VM, so that it comes neither from another host nor from a recovery point. */
  readonly isNew?: boolean
  /**
   * The memory of a new VM, or the memory by which a VM grows. It is absent for a VM that moves or comes back from a
   * loss, because such a VM may use the memory that a host keeps for itself.
   */
  readonly addedMemoryMiB?: number
  /** Whether the VM is barred from starting, and only needs a place for its disks until its owner has mended it. */
  readonly isParked?: boolean
  /** Whether the operator's command has named the host. */
  readonly isHostNamed?: boolean
  /** Set when a failover has found no host that keeps every rule. */
  readonly isLastResort?: boolean
}

export type Logs = { readonly site: SiteState; readonly mesh: MeshState }

export type PlacedVm = VmRecord & { readonly id: VmId; readonly host: PeerId }

export type Host = HostLoad & {
  /** The other VMs that are on the host or moving to it. `specOf` reads their specs. */
  readonly vms: readonly PlacedVm[]
  /**
   * The facts that the host has published. They are absent for a reservation, whose move was checked against them
   * earlier.
   */
  readonly published?: {
    readonly abilities: Abilities | undefined
    readonly isDiskFull?: boolean
    readonly cannotWrite?: boolean
    readonly lacksFolder?: boolean
    /** The name of one of the host's `hostChecks` that is critical. */
    readonly criticalCheck?: string | undefined
    /** The memory that the host's containers use beyond their reservations. `committed` includes it. */
    readonly excessMiB?: number
    /** Returns that memory for one container of the site. */
    readonly excessOf?: (vm: VmId) => number
    /** The architectures of all hosts of the site, as `uname -m` prints them. */
    readonly siteArchs?: ReadonlySet<string>
    /** Returns the host's round-trip time to the site with this name. */
    readonly rttMs?: (site: string) => number | undefined
  }
  /**
   * The Raft states that the host was made from, for rules about its site and about VMs on other hosts. The hosts of
   * one placement share this object.
   */
  readonly logs?: Logs
  /** False while the host drains or cannot be reached; `why` tells which. */
  readonly available: boolean
  readonly why: string
  /** The cause of `why`, if it is not the host's absence (`causeOfAbsence`). */
  readonly cause?: Cause | undefined
}
