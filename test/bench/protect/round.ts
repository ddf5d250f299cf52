/**
 * What one round costs, by the size of the disk: a capture of scattered changes, then a pull by a peer of another site that holds the
 * point before. Both peers run in this process, on real stores and loopback sockets, so its CPU time is that of both ends.
 *
 * The disks repeat a few chunks, so that they are cheap to make, but no two parts of a manifest are equal. The changes are
 * new pages of 8 KiB, each in a chunk of its own, anywhere on the disk.
 */
import { hash, randomBytes } from 'node:crypto'
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { Report } from '../../../migration/swarm/progress.ts'
import { openSwarm } from '../../../migration/swarm/swarm.ts'
import { newPrivateKey } from '../../../protocols/libp2p/identity.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { openBlockLists } from '../../../storage/files/manifests/block-list-store.ts'
import { blockWork } from '../../../storage/files/workers/block-work.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { ingestRanges } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { pack } from '../../../storage/images/chunk-content.ts'
import type { Extent } from '../../../storage/images/image-reader.ts'
import { buildManifest, type Manifest } from '../../../storage/images/manifest.ts'
import { clock, networkAt, valueOf } from '../loopback/ports.ts'

const GIB = 1024 ** 3
const PAGE_BYTES = 8 * 1024
const DISTINCT_CHUNKS = 64
/** The first rounds convert the manifest and compile the code. */
const WARM_ROUNDS = 3

/** Of one round: the median of the CPU time, the mean of the bytes. */
type RoundCost = {
  readonly wireBytes: number
  /** At both peers: chunks, manifests and block lists. */
  readonly storedBytes: number
  /** The part of it that is not chunks. */
  readonly manifestBytes: number
  readonly cpuMs: number
}

export type RoundFigures = {
  readonly changedPages: number
  readonly small: RoundCost
  readonly large: RoundCost
  /** Large over small. */
  readonly ratios: { readonly wire: number; readonly stored: number; readonly cpu: number }
}

/** Compares 16 GiB of data with 1 GiB. The default change is that of a busy database in 10 s. */
export async function measureRound({ changedPages = 24, rounds = 9 } = {}): Promise<RoundFigures> {
  const folder = await mkdtemp(join(tmpdir(), 'godwit-round-'))
  const pairs: Pair[] = []
  try {
    for (const gib of [1, 16]) pairs.push(await openPair(join(folder, `${gib}`), gib * GIB))
    const costs = pairs.map((): RoundCost[] => [])
    // In turns, so that the load of the host affects both alike.
    for (let round = -WARM_ROUNDS; round < rounds; round++)
      for (const [at, pair] of pairs.entries()) {
        const cost = await pair.round(changedPages)
        if (round >= 0) costs[at]?.push(cost)
      }
    const [small, large] = costs.map(summaryOf) as [RoundCost, RoundCost]
    const ratios = {
      wire: large.wireBytes / small.wireBytes,
      stored: large.storedBytes / small.storedBytes,
      cpu: large.cpuMs / small.cpuMs,
    }
    return { changedPages, small, large, ratios }
  } finally {
    for (const pair of pairs) await pair.close()
    await rm(folder, { recursive: true, force: true })
  }
}

function summaryOf(costs: readonly RoundCost[]): RoundCost {
  const mean = (key: keyof RoundCost): number =>
    Math.round(costs.reduce((sum, cost) => sum + cost[key], 0) / costs.length)
  const cpuMs = costs.map((cost) => cost.cpuMs).toSorted((a, b) => a - b)[costs.length >> 1] ?? 0
  return {
    wireBytes: mean('wireBytes'),
    storedBytes: mean('storedBytes'),
    manifestBytes: mean('manifestBytes'),
    cpuMs,
  }
}

type Pair = { round(changedPages: number): Promise<RoundCost>; close(): Promise<void> }

/** Two peers that both hold the first image of a disk. */
async function openPair(folder: string, bytes: number): Promise<Pair> {
  const host = await openPeer(join(folder, 'host'))
  const holder = await openPeer(join(folder, 'holder'))
  host.transport.allow(new Map([[holder.transport.self, []]]))
  holder.transport.allow(new Map([[host.transport.self, host.transport.addresses()]]))
  const disk = new Disk(bytes)
  let last = disk.first
  await toPromise<void>((done) => host.chunks.put(disk.packed, done))
  await toPromise<void>((done) => host.manifests.put(last, done))
  const pull = ({ image }: Manifest, like?: Manifest): Promise<{ report: Report }> =>
    toPromise((done) => {
      const from = { sources: [host.transport.self], isSameSite: () => false }
      holder.swarm.download({ image, like: like?.image, ...from, onProgress: () => {}, done })
    })
  await pull(last)
  const sizes = async () => ({
    chunks: host.chunks.bytes() + holder.chunks.bytes(),
    manifests: (await bytesIn(host.manifestFolder)) + (await bytesIn(holder.manifestFolder)),
  })
  return {
    async round(changedPages) {
      const extents = disk.change(changedPages)
      const changed = async (each: (extent: Extent) => void): Promise<void> => extents.forEach(each)
      const before = await sizes()
      const started = process.cpuUsage()
      const { manifest } = valueOf(await ingestRanges({ base: last, bytes, changed }, disk.read, host))
      const { report } = await pull(manifest, last)
      // What the peers do after the end counts too.
      await setTimeout(100)
      const { user, system } = process.cpuUsage(started)
      last = manifest
      const after = await sizes()
      const manifestBytes = after.manifests - before.manifests
      const storedBytes = after.chunks - before.chunks + manifestBytes
      return { wireBytes: report.wireBytes, storedBytes, manifestBytes, cpuMs: (user + system) / 1_000 }
    },
    async close() {
      await holder.close()
      await host.close()
    },
  }
}

async function openPeer(folder: string) {
  const manifestFolder = join(folder, 'manifests')
  const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
  const manifests = valueOf(await openManifestStore(manifestFolder))
  const blocks = { lists: valueOf(await openBlockLists(manifestFolder)), work: blockWork }
  const network = await networkAt('127.0.0.1', Buffer.from(newPrivateKey()).toString('hex'))
  const { transport, directory } = network
  const swarm = openSwarm({ transport, directory, chunks, manifests, blocks, clock, dice: Math.random })
  const close = async (): Promise<void> => {
    swarm.stop()
    await network.close()
    await chunks.close()
  }
  return { manifestFolder, chunks, manifests, transport, swarm, close }
}

/** As allocated on the disk. */
async function bytesIn(folder: string): Promise<number> {
  const files = await Promise.all((await readdir(folder)).map((name) => stat(join(folder, name))))
  return files.reduce((sum, { blocks }) => sum + blocks * 512, 0)
}

class Disk {
  readonly first: Manifest
  readonly #contents = Array.from({ length: DISTINCT_CHUNKS }, () =>
    Buffer.concat(Array.from({ length: CHUNK_BYTES / PAGE_BYTES }, newPage)),
  )
  readonly packed = this.#contents.map((content) => ({
    id: hash('sha256', content),
    frame: pack(content),
    chunkBytes: CHUNK_BYTES,
  }))
  /** The content of each chunk. */
  readonly #chunks: Buffer[]

  constructor(bytes: number) {
    const chosen = [...randomBytes(bytes / CHUNK_BYTES)].map((byte) => byte % DISTINCT_CHUNKS)
    this.#chunks = chosen.map((at) => this.#contents[at] as Buffer)
    const hashes = Buffer.from(chosen.map((at) => this.packed[at]?.id).join(''), 'hex')
    this.first = buildManifest(bytes, CHUNK_BYTES, hashes)
  }

  change(pages: number): Extent[] {
    const indexes = new Set<number>()
    while (indexes.size < pages) indexes.add(Math.floor(Math.random() * this.#chunks.length))
    return [...indexes].map((index) => {
      const offset = Math.floor((Math.random() * CHUNK_BYTES) / PAGE_BYTES) * PAGE_BYTES
      const content = Buffer.from(this.#chunks[index] as Buffer)
      content.set(newPage(), offset)
      this.#chunks[index] = content
      return { start: index * CHUNK_BYTES + offset, length: PAGE_BYTES }
    })
  }

  /** Whole chunks. */
  readonly read = async (position: number, into: Uint8Array): Promise<void> => {
    for (let at = 0; at < into.length; at += CHUNK_BYTES)
      into.set(this.#chunks[(position + at) / CHUNK_BYTES] as Buffer, at)
  }
}

/** Compresses three times. */
function newPage(): Buffer {
  return Buffer.concat([randomBytes(Math.floor(PAGE_BYTES / 3))], PAGE_BYTES)
}
