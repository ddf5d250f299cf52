/**
 * One peer of transfer-bytes, on the real network and disk: `FOLDER KEY ADDRESS FILE…`. It has the images of those
 * files and their block lists, and prints the id of the last image. A line of JSON on its input names the other peers
 * and, for the downloader, the image and its sources. It prints the result, and ends with its input.
 */
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { exit } from '../../../protocols/exit.ts'
import { estimateCost } from '../../../migration/availability/cost-estimate.ts'
import { openSwarm } from '../../../migration/swarm/swarm.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { openBlockLists } from '../../../storage/files/manifests/block-list-store.ts'
import { blockWork } from '../../../storage/files/workers/block-work.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { cpuMeter, print } from '../child.ts'
import { clock, networkAt, reader, valueOf } from '../loopback/ports.ts'

export type Orders = {
  readonly peers: Readonly<Record<string, readonly string[]>>
  readonly image?: string
  readonly sources?: readonly string[]
  /** Asks for a forecast first. */
  readonly plan?: boolean
}

const [folder = '', key = '', address = '', ...held] = process.argv.slice(2)
const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
const lists = valueOf(await openBlockLists(join(folder, 'manifests')))
let image = ''
for (const path of held) {
  const draft = lists.draft(CHUNK_BYTES)
  const onFingerprints = (index: number, list: Uint8Array): void => draft.set(index, list)
  const imported = await importImage(
    { path, format: 'raw' },
    reader,
    { chunks, manifests },
    { onFingerprints },
  )
  const { manifest } = valueOf(imported)
  await toPromise<void>((done) => draft.finish(manifest, done))
  image = manifest.image
}
const network = await networkAt(address, key)
const { transport, directory } = network
const blocks = { lists, work: blockWork }
const swarm = openSwarm({ transport, directory, chunks, manifests, blocks, clock, dice: Math.random })
const cpu = cpuMeter()
print({ peer: transport.self, addresses: transport.addresses(), image })

const lines = createInterface(process.stdin)
lines.on('line', (line) => {
  const { peers, image: wanted, sources = [], plan } = JSON.parse(line) as Orders
  const others = Object.entries(peers).filter(([peer]) => peer !== transport.self)
  transport.allow(new Map(others.map(([peer, addresses]) => [peer, [...addresses]])))
  if (wanted === undefined) return
  if (plan === true) planThen(wanted, sources, () => fetch(wanted, sources))
  else fetch(wanted, sources)
})
lines.on('close', () => {
  print({ cpu: cpu(), rssBytes: process.resourceUsage().maxRSS * 1024 })
  swarm.stop()
  void network
    .close()
    .then(() => chunks.close())
    .finally(() => exit(0))
})

function fetch(wanted: string, sources: readonly string[]): void {
  const startedMs = performance.now()
  swarm.download({
    image: wanted,
    sources,
    isSameSite: () => false,
    onProgress: () => {},
    done(outcome) {
      const { wireBytes, compressedBytes, dedupBytes, matchedBytes, duplicateBytes } = valueOf(outcome).report
      const ms = performance.now() - startedMs
      print({ ms, wireBytes, compressedBytes, dedupBytes, matchedBytes, duplicateBytes })
    },
  })
}

/** Like `image pull --dry-run`: downloads the manifest first, and keeps it. */
function planThen(wanted: string, sources: readonly string[], then: () => void): void {
  const candidates = sources.map((peer) => ({ peer, site: 'source', isSameSite: false }))
  const ports = { transport, chunks, manifests, blocks, clock, dice: Math.random }
  const done = (outcome: Outcome<{ manifest: Manifest }>): void => {
    const startedMs = performance.now()
    estimateCost(ports, valueOf(outcome).manifest, candidates, (planned) => {
      print({ ...valueOf(planned), ms: performance.now() - startedMs })
      then()
    })
  }
  swarm.download({
    image: wanted,
    sources,
    isSameSite: () => false,
    onProgress: () => {},
    only: 'manifest',
    done,
  })
}
