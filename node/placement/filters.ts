/**
 * The conditions that a host must meet to take a VM: one row each, checked in this order. A row returns why it refuses
 * the host, or undefined. Rows compare with what the host has committed to VMs, not with current usage.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import { whyUnable } from './needs.ts'

export type PlaceRequest = {
  /** The VM's name, for messages. */
  readonly vm: string
  readonly cpus: number
  readonly memoryMiB: number
  readonly diskBytes: number
  /** Labels that the host must carry, all of them. */
  readonly labels: Readonly<Record<string, string>>
  /** Its spec as stored. */
  readonly spec?: string
}

export type Host = {
  readonly id: PeerId
  readonly name: string
  readonly capacity: {
    readonly cpus: number
    readonly memoryMiB: number
    readonly diskBytes: number
    readonly driver: string
    readonly labels: Readonly<Record<string, string>>
  }
  /** What VMs take that are placed on the host, are moving to it, or have a reservation there. */
  readonly committed: { cpus: number; memoryMiB: number; diskBytes: number }
  /** What it has published. Absent in replicated state, which does not know it, and then not compared. */
  readonly published?: { readonly abilities: Abilities | undefined }
  /** False while the host drains or cannot be reached; `why` tells which. */
  readonly available: boolean
  readonly why: string
}

/**
 * Virtual CPUs that a host may commit per physical CPU. Edge guests are idle most of the time, so a busy host only
 * slows them down. Memory and disk are never overcommitted: a guest that runs out of them fails.
 */
export const CPU_OVERCOMMIT = 4

type Filter = {
  readonly name: string
  /** Site groups keep the refusal in their replicated state, so it is a code with parameters. */
  readonly refuse: (host: Host, request: PlaceRequest) => Words | undefined
}

export const FILTERS: readonly Filter[] = [
  {
    name: 'availability',
    refuse: ({ available, why }) => (available ? undefined : why || { say: 'out-of-sight' }),
  },
  {
    name: 'hypervisor',
    refuse: ({ capacity: { driver } }) => (driver === 'none' ? { say: 'no-hypervisor' } : undefined),
  },
  {
    name: 'machine',
    refuse: ({ published }, { spec }) =>
      published === undefined || spec === undefined ? undefined : whyUnable(spec, published.abilities),
  },
  {
    name: 'memory',
    refuse: ({ capacity, committed }, request) => {
      const freeMiB = capacity.memoryMiB - committed.memoryMiB
      return shortage('lacks-memory', request.memoryMiB, freeMiB, capacity.memoryMiB)
    },
  },
  {
    name: 'cpu',
    refuse: ({ capacity, committed }, request) => {
      const cpus = capacity.cpus * CPU_OVERCOMMIT
      return shortage('lacks-cpus', request.cpus, cpus - committed.cpus, cpus)
    },
  },
  {
    name: 'disk',
    refuse: ({ capacity, committed }, request) => {
      const freeBytes = capacity.diskBytes - committed.diskBytes
      if (request.diskBytes <= freeBytes) return undefined
      const wanted = Math.ceil(request.diskBytes / MIB)
      const free = Math.floor(Math.max(0, freeBytes) / MIB)
      return { say: 'lacks-disk', wanted, free, all: Math.floor(capacity.diskBytes / MIB) }
    },
  },
  {
    name: 'labels',
    refuse: ({ capacity }, request) => {
      const missing = Object.entries(request.labels).find(([key, value]) => labelOf(capacity, key) !== value)
      if (missing === undefined) return undefined
      const [key, value] = missing
      const own = labelOf(capacity, key)
      return own === undefined ? { say: 'no-label', key, value } : { say: 'other-label', key, own, value }
    },
  },
]

const MIB = 1024 ** 2

const labelOf = ({ labels }: Host['capacity'], key: string): string | undefined =>
  Object.hasOwn(labels, key) ? labels[key] : undefined

const shortage = (
  say: 'lacks-memory' | 'lacks-cpus',
  wanted: number,
  free: number,
  all: number,
): Words | undefined => (wanted <= free ? undefined : { say, wanted, free: Math.max(0, free), all })
