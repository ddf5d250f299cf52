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
import { entries, type Held } from './network-entries.ts'
import { generation, generationOf, type Recovering } from './recovery.ts'
import { FLEETS, OWNED_FACTS } from '../../protocols/features.ts'

const BLOCK_SIZE = { min: 4, max: 64 }
const ADDRESSES_MAX = BLOCKS_MAX * BLOCK_SIZE.max

export const networkFields = {
  id: ulid,
  name,
  subnet,
  blockSize: integer(BLOCK_SIZE.min, BLOCK_SIZE.max),
  /** The action for a connection that no firewall rule matches. */
  default: ruleAction,
  project: since(FLEETS, optional(name)),
}

const networkShape = record({
  ...networkFields,
  /** The firewall rules. The first rule that matches decides. */
  rules: list(networkRule, NETWORK_RULES_MAX),
  entries: optional(entries),
  /**
   * The granted address blocks, by their number in the subnet. `pool` is empty for a block that a site has reported
   * after a recovery.
   */
  blocks: dictionary(record({ site: siteId, pool: text(26, 0) }), BLOCKS_MAX),
  /**
   * The addresses whose holders, such as VMs, were deleted outside the site that issued the address. They are listed so
   * that the issuing site can use them again.
   */
  returned: dictionary(serial, ADDRESSES_MAX),
  /**
   * The generation of the mesh's Raft group, which each recovery raises, in which the address blocks in `blocks` were
   * last known to be complete.
   */
  generation,
  /** For each site, the generation of the mesh's log in which it has reported its blocks of IP addresses. */
  reported: dictionary(generation, SITES_MAX),
})
export type MeshNetwork = Of<typeof networkShape>
/** The mesh's networks, by id. */
export const networks = dictionary(networkShape, NETWORKS_MAX)

const issue = record({
  holder: text(64, 0),
  serial,
  /** The proposal that the address is reserved for until a VM gets it, and the generation of the log at that time. */
  reserved: since(OWNED_FACTS, optional(record({ id: ulid, generation }))),
})

export const poolFields = { id: ulid, generation, meshGeneration: generation }
export const pool = record({
  ...poolFields,
  /** The issued addresses, by network and address. `holder` is empty once the address is free again. */
  issued: dictionary(dictionary(issue, ADDRESSES_MAX), 2 * NETWORKS_MAX),
  /**
   * The addresses from other sites' pools that became free here. They stay in this list until the mesh's log has
   * recorded their return.
   */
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

/**
 * Chooses the size of the address blocks that sites get from a subnet. The first two blocks of all sites together take
 * at most a quarter of the subnet, if it is large enough for that.
 */
export function blockSizeFor(of: string, sites: number): number {
  const size = 2 ** Math.floor(Math.log2(rangeOf(of).size / (8 * Math.max(4, sites))))
  return Math.max(BLOCK_SIZE.min, Math.min(BLOCK_SIZE.max, size))
}

export const blockCount = (network: MeshNetwork): number =>
  Math.min(BLOCKS_MAX, Math.floor(rangeOf(network.subnet).size / network.blockSize))

export const freeBlocks = (network: MeshNetwork): number =>
  blockCount(network) - Object.keys(network.blocks).length

/** Returns the number of the network's free address blocks, less one block for each site that has none yet. */
export function spareBlocks(mesh: Mesh, network: MeshNetwork): number {
  const served = new Set(Object.values(network.blocks).map(({ site }) => site))
  return freeBlocks(network) - Object.keys(mesh.sites).filter((site) => !served.has(site)).length
}

export const blockOf = (network: MeshNetwork, address: string): number =>
  Math.floor((numberOf(address) - rangeOf(network.subnet).first) / network.blockSize)

/** Frees the address of an ingress host or a laptop for the pool that has issued it. */
export function giveBack(network: MeshNetwork, held: Held): void {
  if (network.blocks[blockOf(network, held.address)] !== undefined)
    network.returned[held.address] = Math.max(held.serial, network.returned[held.address] ?? 0)
}

export const blocksOf = ({ blocks }: MeshNetwork, poolId: string): number[] =>
  Object.keys(blocks)
    .filter((at) => blocks[at]?.pool === poolId)
    .map(Number)

/**
 * Returns the sites whose reports a recovered mesh needs before it gives a block of the network's IP addresses to a
 * site.
 */
export const unreported = (mesh: Mesh, network: MeshNetwork): string[] =>
  network.generation === generationOf(mesh)
    ? []
    : Object.keys(mesh.sites).filter((site) => network.reported[site] !== generationOf(mesh))

/**
 * Returns the site's address pool if it may issue addresses. For that, the pool must belong to the current generations
 * of the site's log and of the mesh's log.
 */
export const openPool = (
  site: Recovering & { readonly pool?: Pool | undefined },
  mesh: Mesh,
): Pool | undefined =>
  site.pool?.generation === generationOf(site) && site.pool.meshGeneration === generationOf(mesh)
    ? site.pool
    : undefined

/**
 * Returns the addresses that the pool can issue. The least used come first, because clients may still know an address
 * as that of its last holder.
 */
export function freeAddresses(network: MeshNetwork, { id, issued }: Pool): IssuedAddress[] {
  const { first, size } = rangeOf(network.subnet)
  const free: IssuedAddress[] = []
  for (const block of blocksOf(network, id))
    for (let at = block * network.blockSize; at < (block + 1) * network.blockSize; at++) {
      // Offset 1 is the gateway. Addresses that end in .0 or .255 are skipped, because some programs take them for
      // broadcasts in any subnet.
      if (at === 1 || at === size - 1 || at % 256 === 0 || at % 256 === 255) continue
      const address = printAddress(first + at)
      const last = issued[network.id]?.[address] ?? { holder: '', serial: 0 }
      if (last.holder === '' || network.returned[address] === last.serial)
        free.push({ network: network.id, name: network.name, address, serial: last.serial + 1 })
    }
  return free.sort((a, b) => a.serial - b.serial)
}

/** Whether the pool has freed an address since it issued the address under this serial number. */
export function isReleased(from: Pool | undefined, held: IssuedAddress): boolean {
  const own = from?.issued[held.network]?.[held.address]
  return own !== undefined && own.serial - Number(own.holder !== '') >= held.serial
}

/** Returns the pool's entries for the addresses that were issued for a proposal, and that no VM has got. */
export const reservedFor = (from: Pool | undefined, id: string): Of<typeof issue>[] =>
  Object.values(from?.issued ?? {})
    .flatMap((addresses) => Object.values(addresses))
    .filter(({ reserved }) => reserved?.id === id)

/** Frees an address whose holder is gone. An address of another site's pool is queued for its return. */
export function release(from: Pool | undefined, held: IssuedAddress): void {
  const own = from?.issued[held.network]?.[held.address]
  if (own?.serial === held.serial) own.holder = ''
  // If the list of addresses to return to other sites is full, the address stays taken.
  else if (own === undefined && from !== undefined && from.returns.length < SITE_VMS_MAX)
    from.returns.push(held)
}
