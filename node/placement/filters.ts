/**
 * The conditions that a host must meet to take a VM: one row each, checked in this order. They hold for `vm create`, `vm set`, every move,
 * also that of a drain, and the reservation at another site.
 *
 * To add one, add a row; its refusal may be a plain sentence. Only the site's leader runs the rows, before it proposes, so a new one needs
 * no feature level. For two placements at the same moment the log checks capacity and ties again (state/capacity.ts, state/ties.ts).
 */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { VmRecord } from '../../protocols/vm-record.ts'
import { CAPACITY, type Demand, type HostLoad } from '../state/capacity.ts'
import { whyUnable } from './needs.ts'
import { rulesOf, whyTied, whyUnmet } from './rules.ts'
import type { MeshState } from '../state/mesh.ts'
import type { SiteState } from '../state/site.ts'
import type { Rules } from '../vm/placement-rules.ts'

export type PlaceRequest = Demand & {
  /** The VM's name, for messages. */
  readonly vm: string
  /** Its spec as stored. */
  readonly spec?: string
  readonly id?: VmId | undefined
  readonly rules?: Rules | undefined
  /** VMs that it need not stay `together` with, because they come after it. */
  readonly following?: readonly VmId[]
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
    /** To a site, by its name. */
    readonly rttMs?: (site: string) => number | undefined
  }
  /** What it was made from, for rules about its site and about VMs on other hosts. The hosts of one placement share the object. */
  readonly logs?: Logs
  /** False while the host drains or cannot be reached; `why` tells which. */
  readonly available: boolean
  readonly why: string
}

type Filter = {
  readonly name: string
  /** The planner checks this by itself, because its steps change it. */
  readonly isPlanned?: true
  /** Why it refuses the host. */
  readonly refuse: (host: Host, request: PlaceRequest) => Words | undefined
}

export const FILTERS: readonly Filter[] = [
  {
    name: 'availability',
    isPlanned: true,
    refuse: ({ available, why }) => (available ? undefined : why || { say: 'out-of-sight' }),
  },
  { name: 'hypervisor', refuse: CAPACITY.hypervisor },
  {
    name: 'machine',
    refuse: ({ published }, { spec }) =>
      published === undefined || spec === undefined ? undefined : whyUnable(spec, published.abilities),
  },
  { name: 'require', refuse: (host, request) => whyUnmet(host, rulesOf(request).require) },
  { name: 'ties', isPlanned: true, refuse: whyTied },
  { name: 'memory', isPlanned: true, refuse: CAPACITY.memory },
  { name: 'cpu', isPlanned: true, refuse: CAPACITY.cpu },
  { name: 'disk', isPlanned: true, refuse: CAPACITY.disk },
  { name: 'labels', refuse: CAPACITY.labels },
]
