/** The process of the ingest benchmark: imports one image into new stores, and prints the cost. */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { imageFiles } from '../../../node/drivers/image-files.ts'
import { qemuImageReader } from '../../../node/drivers/qemu/image-reader.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { openBlockLists } from '../../../storage/files/manifests/block-list-store.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import type { Ingested } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { cpuMeter, print } from '../child.ts'

const [path = '', format = '', folder = ''] = process.argv.slice(2)

function valueOf<T>(outcome: Outcome<T>): T {
  if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
  return outcome.value
}

const chunks = valueOf(await openChunkStore(join(folder, 'chunks')))
const manifests = valueOf(await openManifestStore(join(folder, 'manifests')))
const lists = valueOf(await openBlockLists(join(folder, 'manifests')))
const scratch = join(folder, 'scratch')
await mkdir(scratch)
const idleBytes = process.memoryUsage.rss()
const cpu = cpuMeter()
const startedMs = performance.now()
// As in a peer, with the list of blocks that the second level needs.
const files = imageFiles(qemuImageReader(scratch), { chunks, manifests }, lists)
const { dataBytes, newBytes, manifest } = valueOf(
  await new Promise<Outcome<Ingested>>((done) =>
    files.import(path, format as 'raw' | 'qcow2', () => {}, done),
  ),
)
const ms = performance.now() - startedMs
// The kernel's own maximum, in KiB, which misses no peak between samples.
const aboveIdle = process.resourceUsage().maxRSS * 1024 - idleBytes
print({ ms, cpu: cpu(), dataBytes, newBytes, aboveIdle, image: manifest.image })
await chunks.close()
