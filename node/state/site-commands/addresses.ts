/**
 * Commands of the site's pool of addresses (../networks.ts). An address is committed before any entry gives it to a VM:
 * a recovery applies a `vm-create` that may never have been committed, and the lost log may have another entry in its
 * place.
 */
import { NETWORKS, OWNED_FACTS } from '../../../protocols/features.ts'
import { ulid, vmId } from '../../../protocols/ids.ts'
import { NETWORKS_MAX } from '../../../protocols/limits.ts'
import { type IssuedAddress, issuedAddress, issuedAddresses } from '../../../protocols/networks.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { list, optional, record, since, text } from '../../../protocols/shape.ts'
import { type AnyRow, type At, siteRow } from '../commands.ts'
import { isReleased, poolFields, release } from '../networks.ts'
import { OPERATOR, VOTER } from '../access/proposers.ts'
import { generation, generationOf } from '../recovery.ts'
import type { SiteState } from '../site.ts'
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
  'address-issue': siteRow({
    pool: ulid,
    meshGeneration: generation,
    held: issuedAddress,
    holder: text(64),
    /** The proposal that the address is reserved for until a VM gets it (withdrawals.ts). */
    origin: since(OWNED_FACTS, optional(record({ id: ulid }))),
  })({
    ...OF_LEADER,
    by: OPERATOR,
    apply(state, { held: { address, network, serial }, holder, origin, ...by }) {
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
      const reserved = origin && { id: origin.id, generation: pool.generation }
      ;(pool.issued[network] ??= {})[address] = { holder, serial, ...(reserved && { reserved }) }
      return ok(undefined)
    },
  }),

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

/**
 * Wraps the definition of a command that gives a VM addresses. The command is refused if one of the new addresses was
 * freed meanwhile, and otherwise ends their reservation.
 */
export const takingAddresses = <Row extends AnyRow<SiteState>>(row: Row): Row => ({
  ...row,
  apply(state: SiteState, command: { vm: string; addresses?: IssuedAddress[] }, at: At) {
    const held = (): IssuedAddress[] => state.vms[command.vm]?.addresses ?? []
    const freed = command.addresses?.find(
      (each) => isReleased(state.pool, each) && !held().some(({ address }) => address === each.address),
    )
    if (freed && at.level >= OWNED_FACTS) return failed({ code: 'CANCELLED', what: freed.address })
    const outcome = row.apply(state, command as never, at)
    for (const { address, network, serial } of outcome.ok ? held() : []) {
      const issue = state.pool?.issued[network]?.[address]
      if (issue?.serial === serial) delete issue.reserved
    }
    return outcome
  },
})
