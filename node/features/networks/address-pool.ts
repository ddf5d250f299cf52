/** At the site's leader: keeps a spare block of each network in the site's pool, and an address on each card (node/state/networks.ts). */
import { NETWORKS } from '../../../protocols/features.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { NETWORKS_MAX } from '../../../protocols/limits.ts'
import type { Routine, Runner } from '../../base/routine.ts'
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
import { catchUp, proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import { completeAddresses, unaddressed, whyNoAddresses } from './addresses.ts'
import type { Context } from './context.ts'

/** After a failure. The mesh's log may be out of reach for hours. */
const RETRY_MS = 5_000
/** Entries come in batches, and this peer's copy of the mesh's log gets one a little after its answer. */
const SETTLE_MS = 100

export class PoolKeeper {
  readonly #context: Context
  readonly #runner: Runner
  /** How far the logs were applied at the last look. */
  #seen = ''
  #isBusy = false

  constructor(context: Context) {
    this.#context = context
    this.#runner = context.bugs.runner('the pool of addresses')
  }

  stop(): void {
    this.#runner.stop()
  }

  update(): void {
    const { mesh, site } = this.#context.agreement
    if (mesh.state.networks !== undefined && site.role === 'leader' && site.level >= NETWORKS)
      this.#runner.soon('look', SETTLE_MS, () => this.#look())
  }

  #look(): void {
    const { mesh, site } = this.#context.agreement
    const at = `${mesh.generation} ${mesh.appliedIndex} ${site.generation} ${site.appliedIndex}`
    if (this.#isBusy || at === this.#seen) return
    this.#seen = at
    this.#isBusy = true
    this.#runner.run(doNextChore(this.#context), (outcome) => {
      const isIdle = outcome.ok && !outcome.value
      if (isIdle) return void (this.#isBusy = false)
      this.#runner.after(outcome.ok ? 0 : RETRY_MS, () => {
        this.#isBusy = false
        if (!outcome.ok) this.#seen = ''
        this.update()
      })
    })
  }
}

/** Returns whether there was one. What needs the mesh's group comes last, so that it holds up nothing at a site that is cut off. */
function* doNextChore(context: Context): Routine<boolean> {
  const { agreement, config, ports } = context
  const mesh = agreement.mesh.state
  const site = agreement.site.state
  const pool = openPool(site, mesh)
  if (pool === undefined) {
    const next = { generation: generationOf(site), meshGeneration: generationOf(mesh) }
    const isBehind =
      site.pool?.generation === next.generation && site.pool.meshGeneration > next.meshGeneration
    if (isBehind) return false
    yield* proposeSite(context, { kind: 'pool-open', id: newUlid(ports.clock.wallMs(), ports.dice), ...next })
    return true
  }
  const vm = Object.values(site.vms).find(
    (each) =>
      !each.deleting &&
      !each.move &&
      unaddressed(mesh, site, each).length > 0 &&
      !whyNoAddresses(context, each),
  )
  if (vm !== undefined) {
    yield* completeAddresses(context, vm)
    return true
  }
  for (const network of networksOf(mesh)) {
    const command = blockCommand(context, network, pool)
    if (command === undefined) continue
    yield* proposeMesh(context, command)
    return true
  }
  const [held] = pool.returns
  if (held !== undefined) {
    yield* proposeMesh(context, { kind: 'address-return', site: config.identity.site, held })
    yield* proposeSite(context, { kind: 'pool-forget', networks: [], returns: [held] })
    return true
  }
  const isDeleted = (id: string): boolean => agreement.mesh.state.networks?.[id] === undefined
  const deleted = Object.keys(pool.issued).filter(isDeleted)
  // A recovery of the mesh's group can bring a deleted network back, so its addresses are forgotten only to make room.
  if (deleted.length < NETWORKS_MAX / 2) return false
  yield* catchUp(context, 'mesh')
  const networks = deleted.sort().slice(0, 1).filter(isDeleted)
  yield* proposeSite(context, { kind: 'pool-forget', networks, returns: [] })
  return true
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
