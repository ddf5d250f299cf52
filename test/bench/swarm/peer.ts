/**
 * One peer of the swarm benchmarks, on the real network and disk: `FOLDER KEY ADDRESS [FILE SHARE]`. With a file it
 * has that image, or the first SHARE of its chunks. It prints its address. A line of JSON on its input names the other
 * peers and, for a downloader, the image. It prints the result, and ends with its input.
 */
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { exit } from '../../../protocols/exit.ts'
import { openSwarm } from '../../../migration/swarm/swarm.ts'
import { delayAsk, PROTOCOL } from '../../../protocols/rate/messages.ts'
import type { ChunkStore } from '../../../storage/images/chunk-store.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { cpuMeter, print } from '../child.ts'
import { clock, networkAt, reader, valueOf } from '../loopback/ports.ts'

export type Orders = {
  readonly peers: Readonly<Record<string, { readonly addresses: readonly string[]; readonly site: string }>>
  readonly site: string
  /** The image to download, and its first sources. */
  readonly image?: string
  readonly sources?: readonly string[]
}

const REQUESTS_EVERY_MS = 250
const REQUEST_MS = 5_000

const [folder = '', key = '', address = '', file] = process.argv.slice(2)
const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
const image =
  file === undefined
    ? undefined
    : valueOf(await importImage({ path: file, format: 'raw' }, reader, { chunks, manifests })).manifest.image
const network = await networkAt(address, key)
const { transport, directory } = network
let servedBytes = 0
const counted: ChunkStore = {
  has: (ids, done) => chunks.has(ids, done),
  sizes: (ids, done) => chunks.sizes(ids, done),
  bytes: () => chunks.bytes(),
  write: (id, frame, bytes, done) => chunks.write(id, frame, bytes, done),
  put: (packed, done) => chunks.put(packed, done),
  sync: (done) => chunks.sync(done),
  hold: () => chunks.hold(),
  collect: (collection, done) => chunks.collect(collection, done),
  scrub: (scrub, done) => chunks.scrub(scrub, done),
  read: (id, done) =>
    chunks.read(id, (outcome) => {
      if (outcome.ok) servedBytes += outcome.value.length
      done(outcome)
    }),
}
/** Requests as small as heartbeats, to the connected peers in turn: when each was sent, and how long it took, in ms. */
const requests: [atMs: number, tookMs: number][] = []
let asked = 0
const asking = setInterval(() => {
  const peers = transport.connected()
  const peer = peers[asked++ % peers.length]
  if (peer === undefined) return
  const atMs = performance.now()
  transport.request(peer, PROTOCOL, delayAsk.encode({}), REQUEST_MS, () =>
    requests.push([performance.timeOrigin + atMs, performance.now() - atMs]),
  )
}, REQUESTS_EVERY_MS)
/**
 * Prints a line once this peer is connected to this many others. In a mesh those connections exist before a download.
 */
function meet(others: number): void {
  let met = false
  const look = (): void => {
    if (met || transport.connected().length < others) return
    met = true
    cpu = cpuMeter()
    print({ connected: others })
  }
  transport.watch(look)
  look()
}
let sites: Orders['peers'] = {}
const swarm = openSwarm({
  transport,
  directory,
  chunks: counted,
  manifests,
  clock,
  dice: Math.random,
  siteOf: (peer) => sites[peer]?.site,
})
let cpu = cpuMeter()
print({ peer: transport.self, addresses: transport.addresses(), image: image ?? '' })

const lines = createInterface(process.stdin)
lines.on('line', (line) => {
  const { peers, site, image: wanted, sources = [] } = JSON.parse(line) as Orders
  sites = peers
  const others = Object.entries(peers).filter(([peer]) => peer !== transport.self)
  transport.allow(new Map(others.map(([peer, { addresses }]) => [peer, [...addresses]])))
  if (wanted === undefined) return meet(others.length)
  const startedMs = performance.now()
  swarm.download({
    image: wanted,
    sources,
    isSameSite: (peer) => peers[peer]?.site === site,
    onProgress: () => {},
    done(outcome) {
      const { report } = valueOf(outcome)
      const { compressedBytes, duplicateBytes, sources: count } = report
      print({ ms: performance.now() - startedMs, compressedBytes, duplicateBytes, sources: count })
    },
  })
})
lines.on('close', () => {
  clearInterval(asking)
  print({ cpu: cpu(), servedBytes, requests })
  swarm.stop()
  void network
    .close()
    .then(() => chunks.close())
    .finally(() => exit(0))
})
