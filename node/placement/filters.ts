/**
 * The conditions that a host must meet to take a VM: one row each, checked in this order. They hold for `vm create`,
 * `vm set`, every move, including the moves of a drain, and the reservation at another site.
 *
 * To add a condition, add a row; its refusal may be a plain sentence. Only the site's leader runs the rows, before it
 * proposes, so a new row needs no feature level. For two placements at the same moment the log checks capacity and ties
 * again (state/capacity.ts, state/ties.ts).
 */
import type { Words } from '../../protocols/wording/phrases.ts'
import { CAPACITY } from '../state/capacity.ts'
import { whyNoMember, whyNoNat, whyUnable } from './needs.ts'
import type { Host, PlaceRequest } from './request.ts'
import { causeOfUnmet, rulesOf, whyTied, whyUnmet } from './rules.ts'
import { whyNotEmulated } from './architectures.ts'
import { causeOfNoPool, whyNoPool } from './pools.ts'
import { whyNoDevice } from './devices.ts'
import { whyNotOffered } from './host-offers.ts'
import { whyNoRoomForUse } from './memory-use.ts'

export type * from './request.ts'
import { CANNOT_WRITE, LACKS_FOLDER } from '../vm/disks-folder.ts'
import type { BareCode, Cause } from '../../protocols/causes.ts'
import { refusesVms } from '../state/mesh.ts'
import { isResting } from '../state/sleep.ts'

type Filter = {
  readonly name: string
  /** Set if the planner checks this condition itself, because the steps of a plan change the result. */
  readonly isPlanned?: true
  /** Returns why the filter refuses the host, or undefined if the host passes. */
  readonly refuse: (host: Host, request: PlaceRequest) => Words | undefined
  /** Returns the cause of a refusal whose phrase has no cause of its own. The default is `other`. */
  readonly cause?: (host: Host, request: PlaceRequest) => Cause | BareCode
}

export const FILTERS: readonly Filter[] = [
  {
    name: 'availability',
    isPlanned: true,
    refuse: ({ available, why }) => (available ? undefined : why || { say: 'out-of-sight' }),
    cause: ({ cause, id, logs }) => cause ?? causeOfAbsence(logs, id),
  },
  { name: 'hypervisor', refuse: CAPACITY.hypervisor },
  { name: 'architecture', refuse: whyNotEmulated, cause: () => 'host-lacks' },
  {
    name: 'machine',
    cause: () => 'host-lacks',
    refuse: ({ logs, published }, { isParked, spec }) =>
      published === undefined || spec === undefined || isParked === true
        ? undefined
        : whyUnable(spec, published.abilities, logs?.mesh),
  },
  { name: 'NAT', refuse: whyNoNat, cause: () => 'host-lacks' },
  { name: 'networks', refuse: whyNoMember },
  { name: 'devices', refuse: whyNoDevice },
  { name: 'offers', refuse: whyNotOffered, cause: () => 'host-lacks' },
  {
    name: 'require',
    refuse: (host, request) => whyUnmet(host, rulesOf(request).require),
    cause: causeOfUnmet,
  },
  { name: 'ties', isPlanned: true, refuse: whyTied },
  { name: 'reserved memory', refuse: whyReserved },
  { name: 'memory', isPlanned: true, refuse: CAPACITY.memory },
  { name: 'used memory', refuse: whyNoRoomForUse },
  { name: 'cpu', isPlanned: true, refuse: CAPACITY.cpu },
  { name: 'disk', isPlanned: true, refuse: CAPACITY.disk },
  { name: 'pool', refuse: whyNoPool, cause: causeOfNoPool },
  {
    name: 'free space',
    cause: () => 'disk-full',
    refuse: ({ id, logs, published }, request) =>
      published?.isDiskFull === true && logs?.site.vms[request.id ?? '']?.host !== id
        ? 'its disk is full'
        : undefined,
  },
  {
    name: 'folder of disks',
    cause: () => 'no-folder',
    refuse: ({ id, logs, published }, request) =>
      published?.lacksFolder === true && logs?.site.vms[request.id ?? '']?.host !== id
        ? LACKS_FOLDER
        : undefined,
  },
  {
    name: 'writes',
    cause: () => 'unwritable',
    refuse: ({ id, logs, published }, request) =>
      published?.cannotWrite === true && logs?.site.vms[request.id ?? '']?.host !== id
        ? CANNOT_WRITE
        : undefined,
  },
  {
    name: 'hardware',
    // A failover may use a host with a critical check as its last resort, because the VM would otherwise stay down.
    // So may a new VM at a site without another host.
    refuse: ({ id, logs, published }, request) =>
      published?.criticalCheck === undefined ||
      request.isLastResort === true ||
      (request.isMove !== true && isOnlyHost(logs, id)) ||
      logs?.site.vms[request.id ?? '']?.host === id
        ? undefined
        : `its check ${published.criticalCheck} is critical`,
  },
  { name: 'labels', refuse: CAPACITY.labels },
]

/** Returns whether no other host of the site takes VMs. */
const isOnlyHost = (logs: Host['logs'], host: string): boolean =>
  logs !== undefined && Object.keys(logs.site.hosts).every((id) => id === host || refusesVms(logs.mesh, id))

/** Refuses a new or growing VM that would take the memory which the host keeps for itself. */
function whyReserved({ capacity, committed, published }: Host, request: PlaceRequest): string | undefined {
  const { addedMemoryMiB = 0, memoryMiB } = request
  const reservedMiB = published?.abilities?.reservedMemoryMiB ?? 0
  const freeMiB = Math.max(0, capacity.memoryMiB - reservedMiB - committed.memoryMiB)
  if (reservedMiB === 0 || addedMemoryMiB <= freeMiB) return undefined
  const wanted = `${addedMemoryMiB} ${addedMemoryMiB < memoryMiB ? 'more ' : ''}MiB of memory wanted`
  const kept = `the host keeps ${reservedMiB} MiB for itself (capacity.reservedMemoryMiB in its configuration)`
  return `${wanted}, ${freeMiB} of ${capacity.memoryMiB} free, as ${kept}`
}

/** Returns the cause for which a host is out of service. */
export function causeOfAbsence(logs: Host['logs'], host: string): BareCode {
  if (logs?.mesh.peers[host]?.draining === true) return 'drained'
  return logs !== undefined && isResting(logs.site, host) ? 'resting' : 'temporary'
}
