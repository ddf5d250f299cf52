/**
 * Whether the pool of a VM has room on a host. The log knows only the sum of a host's pools and its data folder (state/capacity.ts), and
 * the host publishes the parts. A VM that comes to a host without its pool goes into the data folder, so no name keeps it from running.
 */
import { spelled, type Words } from '../../protocols/phrases.ts'
import { CAPACITY, demandOf } from '../state/capacity.ts'
import { standbyOf } from '../state/pair-status.ts'
import { poolIn } from '../vm/pools.ts'
import type { Host, PlaceRequest } from './request.ts'

export function whyNoPool(host: Host, request: PlaceRequest): Words | undefined {
  const { capacity, committed, id, logs, published, vms } = host
  if (published === undefined || request.spec === undefined) return undefined
  const pools = published.abilities?.pools ?? []
  const [wanted, own] = [poolIn({ spec: request.spec }), logs?.site.vms[request.id ?? '']]
  const stays = own?.host === id && poolIn(own) === wanted
  const pool = pools.find(({ name }) => name === wanted)
  if (wanted !== undefined && pool === undefined && (request.isNew === true || (own?.host === id && !stays)))
    return `has no pool ${wanted}${pools.length === 0 ? '' : `, only ${pools.map(({ name }) => name).join(', ')}`}`
  if (pools.length === 0 || (stays && request.diskBytes <= demandOf(own).diskBytes)) return undefined
  if (pool?.fault !== undefined) return `its pool ${pool.name} ${pool.fault}`
  const copies = Object.values(logs?.site.vms ?? {}).filter(
    (vm) => standbyOf(vm) === id && vm.id !== request.id,
  )
  const beside = [...vms, ...copies].filter((vm) => pools.find(({ name }) => name === poolIn(vm)) === pool)
  const why = CAPACITY.disk(
    {
      ...host,
      capacity: {
        ...capacity,
        diskBytes: pool?.bytes ?? pools.reduce((rest, { bytes }) => rest - bytes, capacity.diskBytes),
      },
      committed: { ...committed, diskBytes: beside.reduce((sum, vm) => sum + demandOf(vm).diskBytes, 0) },
    },
    request,
  )
  return why && `${spelled(why)} in ${pool === undefined ? 'its data folder' : `pool ${pool.name}`}`
}
