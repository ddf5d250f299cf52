/**
 * Keeps a spare address block of each network in the site's pool, and an address on each NIC (node/state/networks.ts).
 * Runs at the site's leader.
 */
import { newUlid } from '../../../protocols/ids.ts'
import { NETWORKS_MAX } from '../../../protocols/limits.ts'
import type { Routine } from '../../base/routine.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import {
  blockOf,
  blocksOf,
  freeAddresses,
  freeBlocks,
  type MeshNetwork,
  networksOf,
  openPool,
  type Pool,
  spareBlocks,
  unreported,
} from '../../state/networks.ts'
import { generationOf } from '../../state/recovery.ts'
import { memory } from '../../toolkit/feature.ts'
import { catchUp, proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { completeAddresses, unaddressed, whyNoAddresses } from './addresses.ts'
import { isOnNetwork } from '../../state/access/site-rights.ts'
import type { Context } from './context.ts'

/** The pause after a failure. It is long, because the mesh's log may be unreachable for hours. */
const RETRY_MS = 5_000
/**
 * The delay before each run of the loop that maintains the site's address pool. Log entries arrive in batches, and the
 * local copy of the mesh's log gets an entry slightly after its proposal is answered.
 */
const SETTLE_MS = 100

/**
 * The applied positions of the mesh's and the site's Raft logs before the last successful run of the address pool's
 * loop.
 */
const lastPass = memory(() => ({ position: '' }))

const positionOf = ({ agreement: { mesh, site } }: Context): string =>
  `${mesh.generation} ${mesh.appliedIndex} ${site.generation} ${site.appliedIndex}`

export const ADDRESS_POOL: Loop<Context> = {
  name: 'address-pool',
  on: 'site-leader',
  due: (context) =>
    context.agreement.mesh.state.networks !== undefined && positionOf(context) !== lastPass(context).position,
  delayMs: SETTLE_MS,
  retryMs: RETRY_MS,
  *run(context) {
    const position = positionOf(context)
    yield* doNextChore(context)
    lastPass(context).position = position
  },
}

/**
 * Performs the next maintenance step of the address pool. Steps that need the mesh's group come last, so that they
 * block nothing at a site that is cut off.
 */
function* doNextChore(context: Context): Routine<unknown> {
  const { agreement, config, ports } = context
  const mesh = agreement.mesh.state
  const site = agreement.site.state
  const pool = openPool(site, mesh)
  if (pool === undefined) {
    const next = { generation: generationOf(site), meshGeneration: generationOf(mesh) }
    const isBehind =
      site.pool?.generation === next.generation && site.pool.meshGeneration > next.meshGeneration
    if (isBehind) return undefined
    return yield* proposeSite(context, {
      kind: 'pool-open',
      id: newUlid(ports.clock.wallMs(), ports.dice),
      ...next,
    })
  }
  const vm = Object.values(site.vms).find(
    (each) =>
      !each.deleting &&
      !each.move &&
      unaddressed(mesh, site, each).length > 0 &&
      !whyNoAddresses(context, each),
  )
  if (vm !== undefined) return yield* completeAddresses(context, vm)
  for (const network of networksOf(mesh)) {
    const command = blockCommand(context, network, pool)
    if (command !== undefined) return yield* proposeMesh(context, command)
  }
  const [held] = pool.returns
  if (held !== undefined) {
    yield* proposeMesh(context, { kind: 'address-return', site: config.identity.site, held })
    return yield* proposeSite(context, { kind: 'pool-forget', networks: [], returns: [held] })
  }
  const isDeleted = (id: string): boolean => agreement.mesh.state.networks?.[id] === undefined
  const deleted = Object.keys(pool.issued).filter(isDeleted)
  // A recovery of the mesh's group can bring a deleted network back, so its addresses are forgotten only to make room.
  if (deleted.length < NETWORKS_MAX / 2) return undefined
  yield* catchUp(context, 'mesh')
  const networks = deleted.sort().slice(0, 1).filter(isDeleted)
  return yield* proposeSite(context, { kind: 'pool-forget', networks, returns: [] })
}

function blockCommand(
  { agreement, config }: Context,
  network: MeshNetwork,
  pool: Pool,
): MeshCommand | undefined {
  const terms = { network: network.id, site: config.identity.site }
  const awaited = unreported(agreement.mesh.state, network)
  if (awaited.includes(terms.site)) {
    const held = Object.values(agreement.site.state.vms).flatMap(({ addresses = [] }) =>
      addresses.flatMap((each) => (each.network === network.id ? each.address : [])),
    )
    const used = [...Object.keys(pool.issued[network.id] ?? {}), ...held].map((each) =>
      blockOf(network, each),
    )
    return { kind: 'blocks-report', ...terms, generation: pool.meshGeneration, blocks: [...new Set(used)] }
  }
  if (!isOnNetwork(agreement.mesh.state, terms.site, network.id)) return undefined
  const free = freeAddresses(network, pool).length
  const offered = free === 0 ? freeBlocks(network) : spareBlocks(agreement.mesh.state, network)
  if (awaited.length > 0 || offered <= 0 || free >= network.blockSize) return undefined
  return {
    kind: 'blocks-grant',
    ...terms,
    pool: pool.id,
    isEmpty: free === 0,
    total: Math.max(2, blocksOf(network, pool.id).length + 1),
  }
}
