/** Commands that create and delete networks, and give their blocks to sites (../networks.ts). */
import { NETWORKS } from '../../../protocols/features.ts'
import { siteId, ulid } from '../../../protocols/ids.ts'
import { overlaps } from '../../../protocols/ipv4.ts'
import { BLOCKS_MAX, NETWORKS_MAX } from '../../../protocols/limits.ts'
import { issuedAddress } from '../../../protocols/networks.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { boolean, integer, list } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import {
  blockCount,
  blockOf,
  blocksOf,
  networkFields,
  networkNamed,
  networksOf,
  spareBlocks,
  unreported,
} from '../networks.ts'
import { projectNamed } from '../projects.ts'
import { OPERATOR, type Proposer } from '../proposers.ts'
import { generation, generationOf } from '../recovery.ts'

const SITE: Proposer<{ site: string }> = { role: 'home', allows: ({ site }, from) => site === from.site }
/** The site's leader proposes it again. */
const OF_SITE = { level: NETWORKS, by: SITE, uncommitted: 'dropped' } as const

export const NETWORK_COMMANDS = {
  'network-create': meshRow(networkFields)({
    level: NETWORKS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, network) {
      const { id, name, project, subnet } = network
      if (state.networks?.[id] !== undefined) return ok(undefined)
      if (networkNamed(state, name)) return failed({ code: 'NAME_TAKEN', what: 'network', name })
      if (project !== undefined && !projectNamed(state, project))
        return failed({ code: 'NOT_FOUND', what: 'project', name: project })
      const other = networksOf(state).find((each) => overlaps(each.subnet, subnet))
      if (other) return failed({ code: 'SUBNET_IN_USE', subnet, other: other.subnet, name: other.name })
      if (networksOf(state).length >= NETWORKS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'networks' }, retryAfterMs: 0 })
      const empty = { rules: [], blocks: {}, returned: {}, generation: generationOf(state), reported: {} }
      ;(state.networks ??= {})[id] = { ...network, ...empty }
      return ok(undefined)
    },
  }),

  'network-delete': meshRow({ id: ulid })({
    level: NETWORKS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply: (state, { id }) => ok(void delete state.networks?.[id]),
  }),

  /** Afterwards the pool has `total` blocks, as far as there are any. Only a pool that is empty gets one that is not spare. */
  'blocks-grant': meshRow({
    network: ulid,
    site: siteId,
    pool: ulid,
    total: integer(1, BLOCKS_MAX),
    isEmpty: boolean,
  })({
    ...OF_SITE,
    apply(state, { network: id, isEmpty, total, ...owner }) {
      const network = state.networks?.[id]
      if (network === undefined || unreported(state, network).length > 0) return ok(undefined)
      Object.assign(network, { generation: generationOf(state), reported: {} })
      let lacking = Math.min(
        total - blocksOf(network, owner.pool).length,
        Math.max(Number(isEmpty), spareBlocks(state, network)),
      )
      // A lost site reports nothing, and its VMs may come back. What the lost entries gave it is at the start of the free blocks.
      const order = Array.from({ length: blockCount(network) }, (_, at) => at)
      for (const at of (state.recovery?.before?.length ?? 0) % 2 === 0 ? order : order.reverse())
        if (network.blocks[at] === undefined && lacking-- > 0) network.blocks[at] = { ...owner }
      return ok(undefined)
    },
  }),

  /** After a recovery of the mesh's group: the blocks from which the site has issued addresses, or its VMs have them. */
  'blocks-report': meshRow({
    network: ulid,
    site: siteId,
    generation,
    blocks: list(integer(0, BLOCKS_MAX - 1), BLOCKS_MAX),
  })({
    ...OF_SITE,
    apply(state, { blocks, site, ...command }) {
      const network = state.networks?.[command.network]
      if (network === undefined || command.generation !== generationOf(state)) return ok(undefined)
      for (const at of blocks) if (at < blockCount(network)) network.blocks[at] ??= { site, pool: '' }
      network.reported[site] = command.generation
      return ok(undefined)
    },
  }),

  'address-return': meshRow({ site: siteId, held: issuedAddress })({
    ...OF_SITE,
    apply(state, { held: { address, network: id, serial } }) {
      const network = state.networks?.[id]
      if (network?.blocks[blockOf(network, address)] !== undefined)
        network.returned[address] = Math.max(serial, network.returned[address] ?? 0)
      return ok(undefined)
    },
  }),
}
