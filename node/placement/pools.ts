/**
 * Checks whether a VM's pool has enough space on a host. The log knows only the sum of a host's pools and its data
 * folder (state/capacity.ts), and the host publishes the parts. A VM that moves to a host without its pool goes into
 * the data folder, so a missing pool never keeps it from running.
 */
import { spelled, type Words } from '../../protocols/wording/phrases.ts'
import { CAPACITY, demandOf } from '../state/capacity.ts'
import { standbyOf } from '../state/pair-status.ts'
import { poolIn } from '../vm/pools.ts'
import type { Host, PlaceRequest } from './request.ts'
import type { BareCode } from '../../protocols/causes.ts'

export function whyNoPool(host: Host, request: PlaceRequest): Words | undefined {
  const { capacity, committed, id, logs, published, vms } = host
  if (published === undefined || request.spec === undefined) return undefined
  const { pools = [], sharedPools = [] } = published.abilities ?? {}
  const all = [...pools, ...sharedPools]
  /** Returns the pool whose capacity a VM in the named pool uses, or undefined for the data folder. */
  const roomOf = (named: string | undefined): (typeof pools)[number] | undefined => {
    const counted = sharedPools.find(({ name }) => name === named)?.with ?? named
    return pools.find(({ name }) => name === counted)
  }
  const wanted = poolIn({ spec: request.spec })
  const own = logs?.site.vms[request.id ?? '']
  const stays = own?.host === id && poolIn(own) === wanted
  const pool = all.find(({ name }) => name === wanted)
  if (wanted !== undefined && pool === undefined && (request.isNew === true || (own?.host === id && !stays)))
    return `has no pool ${wanted}${all.length === 0 ? '' : `, only ${all.map(({ name }) => name).join(', ')}`}`
  if (all.length === 0 || (stays && request.diskBytes <= demandOf(own).diskBytes)) return undefined
  if (pool?.fault !== undefined) return `its pool ${pool.name} ${pool.fault}`
  const copies = Object.values(logs?.site.vms ?? {}).filter(
    (vm) => standbyOf(vm) === id && vm.id !== request.id,
  )
  const room = roomOf(wanted)
  const beside = [...vms, ...copies].filter((vm) => roomOf(poolIn(vm)) === room)
  const why = CAPACITY.disk(
    {
      ...host,
      capacity: {
        ...capacity,
        diskBytes: room?.bytes ?? pools.reduce((rest, { bytes }) => rest - bytes, capacity.diskBytes),
      },
      committed: { ...committed, diskBytes: beside.reduce((sum, vm) => sum + demandOf(vm).diskBytes, 0) },
    },
    request,
  )
  return why && `${spelled(why)} in ${room === undefined ? 'its data folder' : `pool ${room.name}`}`
}

/** Returns the cause of `whyNoPool`. A fault of a pool is temporary, and is reported as a problem of its host. */
export function causeOfNoPool({ published }: Host, { spec }: PlaceRequest): BareCode {
  const { pools = [], sharedPools = [] } = published?.abilities ?? {}
  const wanted = spec && poolIn({ spec })
  const pool = [...pools, ...sharedPools].find(({ name }) => name === wanted)
  return pool?.fault === undefined ? 'host-lacks' : 'temporary'
}
