/**
 * Networks in the mesh's log, and their addresses in the logs of the sites.
 *
 *   mesh ──grants a block, ahead of need──▶ a site's pool ──issues an address──▶ a VM's record, until the VM is deleted
 *
 * Invariant: an address has one holder. A block is granted once, and only its pool issues from it. A recovered log may lack entries, so:
 *
 *   a site's group   opens a new pool, which has none of the old blocks
 *   the mesh's       grants nothing until every site has stopped issuing by the old log, and has reported the blocks in use
 */
import { name, siteId, ulid } from '../../protocols/ids.ts'
import { numberOf, printAddress, rangeOf } from '../../protocols/ipv4.ts'
import {
  BLOCKS_MAX,
  NETWORK_RULES_MAX,
  NETWORKS_MAX,
  SITE_VMS_MAX,
  SITES_MAX,
} from '../../protocols/limits.ts'
import {
  type IssuedAddress,
  issuedAddress,
  networkRule,
  ruleAction,
  serial,
  subnet,
} from '../../protocols/networks.ts'
import { dictionary, integer, list, type Of, optional, record, since, text } from '../../protocols/shape.ts'
import { entries } from './network-entries.ts'
import { generation, generationOf, type Recovering } from './recovery.ts'
import { FLEETS } from '../../protocols/features.ts'

const BLOCK_SIZE = { min: 4, max: 64 }
const ADDRESSES_MAX = BLOCKS_MAX * BLOCK_SIZE.max

export const networkFields = {
  id: ulid,
  name,
  subnet,
  blockSize: integer(BLOCK_SIZE.min, BLOCK_SIZE.max),
  /** For a connection that no rule matches. */
  default: ruleAction,
  project: since(FLEETS, optional(name)),
}

const networkShape = record({
  ...networkFields,
  /** The first one that matches decides. */
  rules: list(networkRule, NETWORK_RULES_MAX),
  entries: optional(entries),
  /** By their number in the subnet. `pool` is empty for one that was reported after a recovery. */
  blocks: dictionary(record({ site: siteId, pool: text(26, 0) }), BLOCKS_MAX),
  /** Addresses whose holders were deleted away from the site that issued them. */
  returned: dictionary(serial, ADDRESSES_MAX),
  /** Of the mesh's group, when `blocks` was last known to be complete. */
  generation,
  /** By site: the generation in which it has reported its blocks. */
  reported: dictionary(generation, SITES_MAX),
})
export type MeshNetwork = Of<typeof networkShape>
/** By id. */
export const networks = dictionary(networkShape, NETWORKS_MAX)

export const poolFields = { id: ulid, generation, meshGeneration: generation }
export const pool = record({
  ...poolFields,
  /** By network and address. `holder` is empty once the address is free again. */
  issued: dictionary(dictionary(record({ holder: text(64, 0), serial }), ADDRESSES_MAX), 2 * NETWORKS_MAX),
  /** Addresses of other sites that became free here, until the mesh's log has them. */
  returns: list(issuedAddress, SITE_VMS_MAX),
})
export type Pool = Of<typeof pool>

type Mesh = Recovering & {
  readonly networks?: Readonly<Record<string, MeshNetwork>> | undefined
  readonly sites: Readonly<Record<string, unknown>>
}

export const networksOf = (mesh: Mesh): MeshNetwork[] => Object.values(mesh.networks ?? {})

export const networkNamed = (mesh: Mesh, wanted: string): MeshNetwork | undefined =>
  networksOf(mesh).find((each) => each.name === wanted)

/** The two blocks that each site gets at once take a quarter of the subnet at most, where it is large enough for that. */
export function blockSizeFor(of: string, sites: number): number {
  const size = 2 ** Math.floor(Math.log2(rangeOf(of).size / (8 * Math.max(4, sites))))
  return Math.max(BLOCK_SIZE.min, Math.min(BLOCK_SIZE.max, size))
}

export const blockCount = (network: MeshNetwork): number =>
  Math.min(BLOCKS_MAX, Math.floor(rangeOf(network.subnet).size / network.blockSize))

export const freeBlocks = (network: MeshNetwork): number =>
  blockCount(network) - Object.keys(network.blocks).length

/** The free blocks beyond one for each site that has none. */
export function spareBlocks(mesh: Mesh, network: MeshNetwork): number {
  const served = new Set(Object.values(network.blocks).map(({ site }) => site))
  return freeBlocks(network) - Object.keys(mesh.sites).filter((site) => !served.has(site)).length
}

export const blockOf = (network: MeshNetwork, address: string): number =>
  Math.floor((numberOf(address) - rangeOf(network.subnet).first) / network.blockSize)

export const blocksOf = ({ blocks }: MeshNetwork, poolId: string): number[] =>
  Object.keys(blocks)
    .filter((at) => blocks[at]?.pool === poolId)
    .map(Number)

/** The sites whose reports a recovered mesh needs before it grants a block. */
export const unreported = (mesh: Mesh, network: MeshNetwork): string[] =>
  network.generation === generationOf(mesh)
    ? []
    : Object.keys(mesh.sites).filter((site) => network.reported[site] !== generationOf(mesh))

/** The site's pool, if it may issue by this copy of the mesh's log. */
export const openPool = (
  site: Recovering & { readonly pool?: Pool | undefined },
  mesh: Mesh,
): Pool | undefined =>
  site.pool?.generation === generationOf(site) && site.pool.meshGeneration === generationOf(mesh)
    ? site.pool
    : undefined

/** What the pool can issue. The least used come first, because clients may still know the last holder by its address. */
export function freeAddresses(network: MeshNetwork, { id, issued }: Pool): IssuedAddress[] {
  const { first, size } = rangeOf(network.subnet)
  const free: IssuedAddress[] = []
  for (const block of blocksOf(network, id))
    for (let at = block * network.blockSize; at < (block + 1) * network.blockSize; at++) {
      // 1 is the gateway. Some programs take .0 and .255 for broadcasts in any subnet.
      if (at === 1 || at === size - 1 || at % 256 === 0 || at % 256 === 255) continue
      const address = printAddress(first + at)
      const last = issued[network.id]?.[address] ?? { holder: '', serial: 0 }
      if (last.holder === '' || network.returned[address] === last.serial)
        free.push({ network: network.id, name: network.name, address, serial: last.serial + 1 })
    }
  return free.sort((a, b) => a.serial - b.serial)
}

/** Its holder is gone. */
export function release(from: Pool | undefined, held: IssuedAddress): void {
  const own = from?.issued[held.network]?.[held.address]
  if (own?.serial === held.serial) own.holder = ''
  // Beyond the bound the address stays taken.
  else if (own === undefined && from !== undefined && from.returns.length < SITE_VMS_MAX)
    from.returns.push(held)
}
