/**
 * The conditions that a host must meet to take a VM: one row each, checked in this order. They hold for `vm create`, `vm set`, every move,
 * also that of a drain, and the reservation at another site.
 *
 * To add one, add a row; its refusal may be a plain sentence. Only the site's leader runs the rows, before it proposes, so a new one needs
 * no feature level. Two placements at the same moment do not see each other: only capacity is checked again in the log (state/capacity.ts).
 */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { VmRecord } from '../../protocols/vm-record.ts'
import { CAPACITY, type Demand, type HostLoad } from '../state/capacity.ts'
import { whyUnable } from './needs.ts'

export type PlaceRequest = Demand & {
  /** The VM's name, for messages. */
  readonly vm: string
  /** Its spec as stored. */
  readonly spec?: string
}

export type PlacedVm = VmRecord & { readonly id: VmId; readonly host: PeerId }

export type Host = HostLoad & {
  /** The other VMs that are on it or on their way to it. `specOf` reads a spec. */
  readonly vms: readonly PlacedVm[]
  /** What it has published. Absent where it is not compared: at a reservation, whose move was checked before. */
  readonly published?: { readonly abilities: Abilities | undefined }
  /** False while the host drains or cannot be reached; `why` tells which. */
  readonly available: boolean
  readonly why: string
}

type Filter = {
  readonly name: string
  /** Why it refuses the host. */
  readonly refuse: (host: Host, request: PlaceRequest) => Words | undefined
}

export const FILTERS: readonly Filter[] = [
  {
    name: 'availability',
    refuse: ({ available, why }) => (available ? undefined : why || { say: 'out-of-sight' }),
  },
  { name: 'hypervisor', refuse: CAPACITY.hypervisor },
  {
    name: 'machine',
    refuse: ({ published }, { spec }) =>
      published === undefined || spec === undefined ? undefined : whyUnable(spec, published.abilities),
  },
  { name: 'memory', refuse: CAPACITY.memory },
  { name: 'cpu', refuse: CAPACITY.cpu },
  { name: 'disk', refuse: CAPACITY.disk },
  { name: 'labels', refuse: CAPACITY.labels },
]
