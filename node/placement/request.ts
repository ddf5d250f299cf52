/** What placement compares: a VM's request, and a host. hosts.ts makes both. */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { VmRecord } from '../../protocols/vm-record.ts'
import type { Demand, HostLoad } from '../state/capacity.ts'
import type { MeshState } from '../state/mesh.ts'
import type { SiteState } from '../state/site.ts'
import type { Rules } from '../vm/placement-rules.ts'

export type PlaceRequest = Demand & {
  /** The VM's name, for messages. */
  readonly vm: string
  /** Its spec as stored. */
  readonly spec?: string
  readonly id?: VmId | undefined
  readonly devices?: readonly string[] | undefined
  readonly rules?: Rules | undefined
  /** VMs that it need not stay `together` with, because they come after it. */
  readonly following?: readonly VmId[]
  /** Its source has checked `together` by site, because only that knows which members follow. */
  readonly isMove?: boolean
  /** It is made by `vm create`, and comes from no other host and no point. */
  readonly isNew?: boolean
  /** The command has named the host. */
  readonly isHostNamed?: boolean
  /** A failover has found no host that keeps every rule. */
  readonly isLastResort?: boolean
}

export type Logs = { readonly site: SiteState; readonly mesh: MeshState }

export type PlacedVm = VmRecord & { readonly id: VmId; readonly host: PeerId }

export type Host = HostLoad & {
  /** The other VMs that are on it or on their way to it. `specOf` reads a spec. */
  readonly vms: readonly PlacedVm[]
  /** What it has published. Absent where it is not compared: at a reservation, whose move was checked before. */
  readonly published?: {
    readonly abilities: Abilities | undefined
    readonly isDiskFull?: boolean
    readonly lacksFolder?: boolean
    /** The name of one of its `hostChecks`. */
    readonly criticalCheck?: string | undefined
    /** Of all hosts of its site, as `uname -m` prints them. */
    readonly siteArchs?: ReadonlySet<string>
    /** To a site, by its name. */
    readonly rttMs?: (site: string) => number | undefined
  }
  /** What it was made from, for rules about its site and about VMs on other hosts. The hosts of one placement share the object. */
  readonly logs?: Logs
  /** False while the host drains or cannot be reached; `why` tells which. */
  readonly available: boolean
  readonly why: string
}
