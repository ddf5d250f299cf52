/** Commands that create and delete networks, and give their blocks of addresses to sites (../networks.ts). */
import { HOMELABS, NETWORKS, PROTECTED_SITES } from '../../../protocols/features.ts'
import { siteId, ulid } from '../../../protocols/ids.ts'
import { overlaps } from '../../../protocols/ipv4.ts'
import { BLOCKS_MAX, NETWORK_RULES_MAX, NETWORKS_MAX } from '../../../protocols/limits.ts'
import { issuedAddress, networkRule } from '../../../protocols/networks.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { boolean, integer, list, optional, since } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import type { MeshState } from '../mesh.ts'
import {
  blockCount,
  blockOf,
  blocksOf,
  type MeshNetwork,
  networkFields,
  networkNamed,
  networksOf,
  spareBlocks,
  unreported,
} from '../networks.ts'
import { projectNamed } from '../access/projects.ts'
import { OPERATOR, type Proposer } from '../access/proposers.ts'
import { generation, generationOf } from '../recovery.ts'

const SITE: Proposer<{ site: string }> = { role: 'home', allows: ({ site }, from) => site === from.site }
/**
 * The shared settings of a site's network commands. A recovery may drop them, because the site's leader proposes them
 * again.
 */
const OF_SITE = { level: NETWORKS, by: SITE, uncommitted: 'dropped' } as const

export const NETWORK_COMMANDS = {
  'network-create': meshRow(networkFields)({
    level: NETWORKS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply: (state, network) => create(state, network, { rules: [], blocks: {} }),
  }),

  /**
   * Creates a network from a backup, with its rules, so that it is never more open than it was. No pool gets the blocks
   * in `reserved`, so their addresses stay free for those who had them. `site` is the site that restores the network.
   */
  'network-restore': meshRow({
    ...networkFields,
    rules: list(networkRule, NETWORK_RULES_MAX),
    site: siteId,
    reserved: list(integer(0, BLOCKS_MAX - 1), BLOCKS_MAX),
  })({
    level: PROTECTED_SITES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { reserved, rules, site, ...network }) {
      const blocks = Object.fromEntries(reserved.map((at) => [at, { site, pool: '' }]))
      return create(state, network, { rules, blocks })
    },
  }),

  'network-delete': meshRow({ id: ulid })({
    level: NETWORKS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply: (state, { id }) => ok(void delete state.networks?.[id]),
  }),

  /**
   * Gives address blocks to a site's pool until it has `total`, as far as there are spare blocks. Only a pool without
   * free addresses gets a block beyond the spare blocks.
   */
  'blocks-grant': meshRow({
    network: ulid,
    site: siteId,
    pool: ulid,
    total: integer(1, BLOCKS_MAX),
    isEmpty: boolean,
    /** The block that has a fixed address of a VM. It is granted unless a site has it already. */
    block: since(HOMELABS, optional(integer(0, BLOCKS_MAX - 1))),
  })({
    ...OF_SITE,
    apply(state, { block, network: id, isEmpty, total, ...owner }) {
      const network = state.networks?.[id]
      if (network === undefined || unreported(state, network).length > 0) return ok(undefined)
      Object.assign(network, { generation: generationOf(state), reported: {} })
      if (block !== undefined && block < blockCount(network)) network.blocks[block] ??= { ...owner }
      let lacking = Math.min(
        total - blocksOf(network, owner.pool).length,
        Math.max(Number(isEmpty), spareBlocks(state, network)),
      )
      // Each recovery of the mesh's log reverses the order in which address blocks are allocated. A lost site reports
      // no blocks, although its VMs may come back, and the blocks that lost log entries gave it are the first free
      // blocks in the old order.
      const order = Array.from({ length: blockCount(network) }, (_, at) => at)
      for (const at of (state.recovery?.before?.length ?? 0) % 2 === 0 ? order : order.reverse())
        if (network.blocks[at] === undefined && lacking-- > 0) network.blocks[at] = { ...owner }
      return ok(undefined)
    },
  }),

  /**
   * Reports, after a recovery of the mesh's group, the network's address blocks from which the site has issued
   * addresses, or in which its VMs have addresses.
   */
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

function create(
  state: MeshState,
  network: Pick<MeshNetwork, keyof typeof networkFields>,
  content: Pick<MeshNetwork, 'blocks' | 'rules'>,
): Outcome<undefined> {
  const { id, name, project, subnet } = network
  if (state.networks?.[id] !== undefined) return ok(undefined)
  if (networkNamed(state, name)) return failed({ code: 'NAME_TAKEN', what: 'network', name })
  if (project !== undefined && !projectNamed(state, project))
    return failed({ code: 'NOT_FOUND', what: 'project', name: project })
  const other = networksOf(state).find((each) => overlaps(each.subnet, subnet))
  if (other) return failed({ code: 'SUBNET_IN_USE', subnet, other: other.subnet, name: other.name })
  if (networksOf(state).length >= NETWORKS_MAX)
    return failed({ code: 'RATE_LIMITED', what: { say: 'networks' }, retryAfterMs: 0 })
  const empty = { returned: {}, generation: generationOf(state), reported: {} }
  ;(state.networks ??= {})[id] = { ...network, ...content, ...empty }
  return ok(undefined)
}
