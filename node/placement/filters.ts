/**
 * The conditions that a host must meet to take a VM: one row each, checked in this order. Only the peer that proposes a placement runs
 * them, so a new row needs no feature level.
 */
import type { Words } from '../../protocols/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import { CAPACITY, type Demand, type HostLoad } from '../state/capacity.ts'
import { whyUnable } from './needs.ts'

export type PlaceRequest = Demand & {
  /** The VM's name, for messages. */
  readonly vm: string
  /** Its spec as stored. */
  readonly spec?: string
}

export type Host = HostLoad & {
  /** What it has published. Absent in replicated state, which does not know it, and then not compared. */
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
