/**
 * Commands of the site's pool of addresses (../networks.ts). An address is committed before any entry gives it to a VM:
 * a recovery applies a `vm-create` that may never have been committed, and the lost log may have another entry in its
 * place.
 */
import { NETWORKS } from '../../../protocols/features.ts'
import { ulid, vmId } from '../../../protocols/ids.ts'
import { NETWORKS_MAX } from '../../../protocols/limits.ts'
import { issuedAddress, issuedAddresses } from '../../../protocols/networks.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { list, text } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { poolFields, release } from '../networks.ts'
import { OPERATOR, VOTER } from '../proposers.ts'
import { generation, generationOf } from '../recovery.ts'
import { changeRecord } from '../vm-changes.ts'
import { busy, noVm } from './checks.ts'

const OF_LEADER = { level: NETWORKS, by: VOTER, uncommitted: 'dropped' } as const

export const ADDRESS_COMMANDS = {
  /**
   * Opens the address pool of the site's current generation, or stops the pool from issuing under an earlier generation
   * of the mesh's log.
   */
  'pool-open': siteRow(poolFields)({
    ...OF_LEADER,
    apply(state, next) {
      if (next.generation !== generationOf(state)) return ok(undefined)
      const { issued = {}, returns = [] } = state.pool ?? {}
      if (state.pool?.generation !== next.generation) state.pool = { ...next, issued, returns }
      else state.pool.meshGeneration = Math.max(state.pool.meshGeneration, next.meshGeneration)
      return ok(undefined)
    },
  }),

  /** Forgets the addresses of deleted networks, and the returned addresses that the mesh's log has recorded. */
  'pool-forget': siteRow({ networks: list(ulid, 2 * NETWORKS_MAX), returns: issuedAddresses })({
    ...OF_LEADER,
    apply({ pool }, { networks, returns }) {
      if (pool === undefined) return ok(undefined)
      for (const id of networks) delete pool.issued[id]
      pool.returns = pool.returns.filter(
        (each) => !returns.some(({ address, serial }) => address === each.address && serial === each.serial),
      )
      return ok(undefined)
    },
  }),

  /** Issues an address to a holder. Fails with STALE if another entry has taken the address, or the pool has changed. */
  'address-issue': siteRow({ pool: ulid, meshGeneration: generation, held: issuedAddress, holder: text(64) })(
    {
      ...OF_LEADER,
      by: OPERATOR,
      apply(state, { held: { address, network, serial }, holder, ...by }) {
        const { pool } = state
        const last = pool?.issued[network]?.[address]?.serial ?? 0
        const isOpen =
          pool?.id === by.pool &&
          pool.generation === generationOf(state) &&
          pool.meshGeneration === by.meshGeneration
        if (!isOpen || serial !== last + 1)
          return failed({ code: 'STALE', what: address, expected: `${serial - 1}`, found: `${last}` })
        if (pool.issued[network] === undefined && Object.keys(pool.issued).length >= 2 * NETWORKS_MAX)
          return failed({ code: 'RATE_LIMITED', what: { say: 'networks' }, retryAfterMs: 0 })
        ;(pool.issued[network] ??= {})[address] = { holder, serial }
        return ok(undefined)
      },
    },
  ),

  /** Releases addresses that no VM has. A VM's addresses are released when the VM is deleted. */
  'addresses-release': siteRow({ addresses: issuedAddresses })({
    ...OF_LEADER,
    by: OPERATOR,
    apply({ pool }, { addresses }) {
      for (const held of addresses) release(pool, held)
      return ok(undefined)
    },
  }),

  'vm-addresses': siteRow({ vm: vmId, addresses: issuedAddresses })({
    level: NETWORKS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { vm: id, addresses }, at) {
      const vm = state.vms[id]
      if (vm === undefined) return noVm(id)
      if (vm.move !== undefined) return busy(vm)
      changeRecord(state, vm, { addresses }, at)
      return ok(vm.epoch)
    },
  }),
}
