/**
 * Lays out a qcow2 file (version 3) whose clusters are the non-zero chunks of an image, in order:
 *
 *   header │ refcount table │ refcount blocks │ L1 table │ L2 tables │ chunks
 *
 * So it can be written from its first byte to its last. Every cluster is used once. An L2 table without content is left
 * out. Numbers are big-endian (QEMU's docs/interop/qcow2.txt).
 */
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../protocols/errors.ts'
import { chunkCount, type Manifest, nextContent } from './manifest.ts'

const HEADER_BYTES = 104
const REFCOUNT_BYTES = 2
const ENTRY_BYTES = 8
/** The qcow2 flag for a cluster with a refcount of 1, which may be written in place. */
const COPIED = 1n << 63n
const CLUSTER_BITS_MIN = 9
const CLUSTER_BITS_MAX = 21

/** Yields all metadata that precedes the chunks, a cluster or a table at a time. Throws as `Hashes.part` does. */
export async function* qcow2Tables(manifest: Manifest): AsyncGenerator<Uint8Array> {
  const { bytes, chunkBytes: clusterBytes } = manifest
  const clusterBits = Math.log2(clusterBytes)
  if (clusterBits < CLUSTER_BITS_MIN || clusterBits > CLUSTER_BITS_MAX)
    throw new GodwitError({ code: 'UNSUPPORTED', what: `qcow2 with clusters of ${clusterBytes} bytes` })
  const tableChunks = clusterBytes / ENTRY_BYTES
  const clustersFor = (tableBytes: number): number => Math.ceil(tableBytes / clusterBytes)

  const l1 = Buffer.alloc(Math.ceil(chunkCount(manifest) / tableChunks) * ENTRY_BYTES)
  const tables = await tablesOf(manifest, tableChunks)
  const withoutRefcounts = 1 + clustersFor(l1.length) + tables.length + manifest.hashes.runs.content
  // The refcount structures also count their own clusters, so their size is found by iteration.
  let blocks = 0
  let refcountClusters = 0
  for (let clusters = 0; clusters < withoutRefcounts + blocks + refcountClusters;) {
    clusters = withoutRefcounts + blocks + refcountClusters
    blocks = clustersFor(clusters * REFCOUNT_BYTES)
    refcountClusters = clustersFor(blocks * ENTRY_BYTES)
  }
  const clusters = withoutRefcounts + blocks + refcountClusters
  const l1Cluster = 1 + refcountClusters + blocks
  const firstTable = l1Cluster + clustersFor(l1.length)

  const header = Buffer.alloc(clusterBytes)
  header.write('QFI\xfb', 'latin1')
  header.writeUInt32BE(3, 4)
  header.writeUInt32BE(clusterBits, 20)
  header.writeBigUInt64BE(BigInt(bytes), 24)
  header.writeUInt32BE(l1.length / ENTRY_BYTES, 36)
  header.writeBigUInt64BE(BigInt(l1Cluster * clusterBytes), 40)
  header.writeBigUInt64BE(BigInt(clusterBytes), 48)
  header.writeUInt32BE(refcountClusters, 56)
  header.writeUInt32BE(Math.log2(REFCOUNT_BYTES * 8), 96)
  header.writeUInt32BE(HEADER_BYTES, 100)
  yield header

  const refcountTable = Buffer.alloc(refcountClusters * clusterBytes)
  for (let block = 0; block < blocks; block++)
    refcountTable.writeBigUInt64BE(BigInt((1 + refcountClusters + block) * clusterBytes), block * ENTRY_BYTES)
  yield refcountTable
  const perBlock = clusterBytes / REFCOUNT_BYTES
  for (let block = 0; block < blocks; block++) {
    const counts = Buffer.alloc(clusterBytes)
    const used = Math.min(perBlock, clusters - block * perBlock)
    for (let at = 0; at < used; at++) counts.writeUInt16BE(1, at * REFCOUNT_BYTES)
    yield counts
  }

  for (const [at, table] of tables.entries())
    l1.writeBigUInt64BE(COPIED | BigInt((firstTable + at) * clusterBytes), table * ENTRY_BYTES)
  yield Buffer.concat([l1], clustersFor(l1.length) * clusterBytes)
  let cluster = firstTable + tables.length
  for (const table of tables) {
    const entries = Buffer.alloc(clusterBytes)
    const end = Math.min(chunkCount(manifest), (table + 1) * tableChunks)
    for (
      let index = nextContent(manifest, table * tableChunks);
      index < end;
      index = nextContent(manifest, index + 1)
    )
      entries.writeBigUInt64BE(
        COPIED | BigInt(cluster++ * clusterBytes),
        (index - table * tableChunks) * ENTRY_BYTES,
      )
    yield entries
  }
}

/** Returns the numbers of the L2 tables that cover at least one non-zero chunk. */
async function tablesOf(manifest: Manifest, tableChunks: number): Promise<number[]> {
  const tables: number[] = []
  for (let index = nextContent(manifest, 0); index < chunkCount(manifest);) {
    const table = Math.floor(index / tableChunks)
    tables.push(table)
    index = nextContent(manifest, (table + 1) * tableChunks)
    await setImmediate()
  }
  return tables
}
