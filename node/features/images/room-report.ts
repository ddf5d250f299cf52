/**
 * Handles `godwit df`: reports what uses a host's disk space, by pool, and which command would free the space. The rows
 * of a pool add up to the size of its file system.
 */
import { PRUNE_BYTES_PER_SECOND } from '../../../protocols/limits.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { DEFAULT_POOL } from '../../../protocols/pools.ts'
import type { Collected } from '../../../storage/images/chunk-store.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { FolderUsage } from '../../drivers/disks.ts'
import type { Answer } from '../../rpc/operations.ts'
import { ask } from '../../toolkit/ask.ts'
import { findAwakePeer } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'
import { allVersions } from './store/versions.ts'
import { peersOfSite } from '../../state/mesh.ts'

type Row = Answer<'df'>[number]
type Item = Pick<Row, 'kind' | 'name' | 'next'> & { readonly bytes: number }

/** The timeout for the report of another peer, which has to read the index of its store several times. */
const REPORT_MS = 10 * 60_000

export const ROOM_REPORT = {
  *df(context, { hops, params }) {
    const { config, ports } = context
    const id =
      params.peer === undefined ? config.identity.peer : findAwakePeer(context, params.peer, 'its room').id
    if (id !== config.identity.peer) return yield* ask(context, id, 'df', {}, { hops, timeoutMs: REPORT_MS })
    const pools = ports.drivers.disks.pools?.() ?? []
    const stored = yield* attempt(storeItems(context))
    const rows: Row[] = []
    for (const pool of [undefined, ...pools.map(({ name }) => name)]) {
      const name = pool ?? DEFAULT_POOL
      const usage = yield* attempt(usageIn(context, pool))
      const unknown = (why: string): number =>
        rows.push({ pool: name, kind: 'away', name: why, bytes: null, share: null, next: '' })
      const hasStore = name === (config.storePool ?? DEFAULT_POOL)
      // A store on a completely full disk can report only its total size, so it gets a single row.
      const storeRows = stored.ok ? stored.value(name) : hasStore ? [imagesItem(ports.chunks.bytes())] : []
      if (usage.ok)
        rows.push(...rowsOf(name, usage.value, [...diskItems(context, usage.value), ...storeRows]))
      else unknown(describeFailure(usage.failure))
      if (usage.ok && hasStore && !stored.ok) unknown(describeFailure(stored.failure))
    }
    return rows
  },
} satisfies Handlers

function* usageIn({ ports }: Context, pool: string | undefined): Routine<FolderUsage> {
  const { usage } = ports.drivers.disks
  return usage
    ? yield* waitFor<FolderUsage>((done) => usage(pool, done))
    : { ...ports.host.disk(), items: [] }
}

function rowsOf(pool: string, { freeBytes, totalBytes }: FolderUsage, items: readonly Item[]): Row[] {
  const other = items.reduce((rest, { bytes }) => rest - bytes, totalBytes - freeBytes)
  const all: Item[] = [
    ...items.filter(({ bytes }) => bytes > 0).toSorted((a, b) => b.bytes - a.bytes),
    { kind: 'other', name: '', bytes: Math.max(0, other), next: '' },
    { kind: 'free', name: '', bytes: freeBytes, next: '' },
  ]
  return all.map((item) => ({ pool, ...item, share: totalBytes === 0 ? null : item.bytes / totalBytes }))
}

function diskItems({ agreement, config, ports, vms }: Context, { items }: FolderUsage): Item[] {
  const { mesh, site } = agreement
  const isAlone = peersOfSite(mesh.state, config.identity.site).length === 1
  return items.map(({ bytes, kind, name: folder }): Item => {
    const [id = ''] = folder.split('.')
    if (kind === 'bases') {
      const name = allVersions(site.state.images).find(({ image }) => image === id)?.name ?? id.slice(0, 12)
      return { kind: 'shared-base', name, bytes, next: '' }
    }
    const deleted = kind === 'vms' ? vms.deleted().find(({ vm }) => vm === id) : undefined
    if (deleted !== undefined)
      return { kind: 'deleted', name: deleted.name, bytes, next: `godwit vm purge ${id}` }
    const known =
      site.state.vms[id] ??
      vms.grantOf(id) ??
      ports.drivers.pairing.copies.of(id)?.point ??
      mesh.state.moves[id]
    const name = known?.name || id
    if (kind === 'kept') return { kind, name, bytes, next: `godwit image kept --delete ${folder}` }
    if (kind === 'copies')
      return { kind: 'standby', name, bytes, next: `godwit vm protect ${name} --no-standby` }
    return { kind: 'vm', name, bytes, next: `godwit vm move ${name} --to ${isAlone ? 'SITE' : 'auto'}` }
  })
}

/**
 * Returns a function that gives the chunk store's rows for one pool. The store leaves the files of earlier disks where
 * they are, so it may have data in every pool.
 */
function* storeItems({ config, ports, retention }: Context): Routine<(pool: string) => Item[]> {
  function* without(images: readonly string[]): Routine<NonNullable<Collected['pools']>> {
    const terms = { liveMax: 1, bytesPerSecondMax: PRUNE_BYTES_PER_SECOND, dryRunWithout: new Set(images) }
    const { bytes, pools } = yield* waitFor<Collected>((done) => retention.garbage.collect(terms, done))
    return (
      pools ?? { [config.storePool ?? DEFAULT_POOL]: { bytes: ports.chunks.bytes(), unusedBytes: bytes } }
    )
  }
  const pruned = yield* retention.pruning.prune({ dryRun: true, force: false })
  const dropped = pruned.flatMap(({ drops, id }) => (drops ? id : []))
  const { isOlder, newest } = retention.pointImages()
  const ofPoints = ports.manifests.list().filter((image) => isOlder(image) || newest.has(image))
  const afterPrune = yield* without(dropped)
  const withoutPoints = yield* without([...dropped, ...ofPoints])
  return (pool) => {
    const unused = afterPrune[pool]?.unusedBytes ?? 0
    const { bytes = 0, unusedBytes: freed = 0 } = withoutPoints[pool] ?? {}
    return [
      { kind: 'unused', name: '', bytes: unused, next: 'godwit image prune' },
      {
        kind: 'points',
        name: '',
        bytes: freed - unused,
        next: 'godwit vm replica list, godwit vm points NAME',
      },
      imagesItem(bytes - freed),
    ]
  }
}

const imagesItem = (bytes: number): Item => ({ kind: 'images', name: '', bytes, next: 'godwit image list' })
