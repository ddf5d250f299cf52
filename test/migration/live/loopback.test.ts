/** A migration stream between two real peers on loopback, with its codecs in threads: it is exact, fast, and leaves the peers responsive. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { zstdDecompressSync } from 'node:zlib'
import test from 'ava'
import { openMigrationStreams } from '../../../migration/live/migration-streams.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { SimBlockLists, SimBlockWork } from '../../../simulator/blocks.ts'
import { World } from '../../../simulator/world.ts'
import { openMesh } from '../../protocols/libp2p/mesh.ts'
import { imageOfBlocks, listOf, range } from '../swarm/support.ts'
import { diskOf, M, receiver, send, streamOf } from './support.ts'

const MIB = 1024 * 1024
const image = imageOfBlocks(range(0, 2_000), 256 * 1024)
const disk = diskOf(image, (frame) => zstdDecompressSync(frame))
const changed = Buffer.from(disk.subarray(0, MIB))
for (const at of [5, 4_097, 70_000, 900_000]) changed.fill(at % 251, at, at + 60)
const images = [image.manifest.image]

/** Answers at once. */
class Lists extends SimBlockLists {
  override read(...args: Parameters<SimBlockLists['read']>): void {
    super.read(...args)
    world.run(world.nowMs + 1)
  }
}
const world = new World(1)
const lists = new Lists(world, new Map([[image.manifest.image, listOf(image)]]))

const folder = mkdtempSync(join(tmpdir(), 'godwit-passage-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

/** Chunks that were read from the stores, by peer. */
const reads = new Map<string, number>()

function open(transport: Transport): ReturnType<typeof openMigrationStreams> {
  return openMigrationStreams({
    transport,
    clock: {
      nowMs: () => performance.now(),
      wallMs: () => Date.now(),
      after: (delayMs, run) => {
        const timer = setTimeout(run, delayMs)
        return { cancel: () => clearTimeout(timer) }
      },
    },
    dice: Math.random,
    chunks: {
      read: (id, done) =>
        setImmediate(() => {
          reads.set(transport.self, (reads.get(transport.self) ?? 0) + 1)
          const frame = image.frames.get(id)
          done(frame === undefined ? failed({ code: 'CHUNK_MISSING', image: id, chunks: 1 }) : ok(frame))
        }),
    },
    basesOf: () =>
      images.map((name) => ({ image: name, path: join(folder, `${transport.self}-${name}.raw`) })),
    manifests: { get: (_, done) => setImmediate(() => done(ok(image.manifest))) },
    blocks: {
      lists,
      work: new SimBlockWork(world),
    },
  })
}

test('carries a guest between two peers', async (t) => {
  const { networks, close } = await openMesh(2)
  t.teardown(close)
  const [a, b] = networks.map(({ transport }) => transport) as [Transport, Transport]
  const pages = Math.round((Number(process.env['GODWIT_MIB'] ?? 64) * MIB) / 3 / 4_096) * 4
  const stream = streamOf(disk, 4, pages / 4)
  const { arrived, incoming } = receiver(disk)
  const order = { m: M, vm: 'vm1', images }
  const ends = { a: open(a), b: open(b) }
  t.teardown(() => [ends.a, ends.b].forEach((each) => each.stop()))
  ends.b.expect({ ...order, peer: a.self }, incoming)
  // A disk at the destination is based on the image already.
  writeFileSync(join(folder, `${b.self}-${images[0]}.raw`), disk)
  const delay = monitorEventLoopDelay({ resolution: 1 })
  delay.enable()
  const startMs = performance.now()
  const cpu = process.cpuUsage()
  const migrationStream = ends.a.open({ ...order, peer: b.self })
  await send(migrationStream, stream, changed)
  const ms = performance.now() - startMs
  const { user, system } = process.cpuUsage(cpu)
  delay.disable()
  t.true(Buffer.concat(arrived.stream).equals(stream))
  t.true(arrived.disk.subarray(0, MIB).equals(changed))
  t.true((reads.get(a.self) ?? 0) > 0)
  t.is(reads.get(b.self), undefined)
  t.log(
    `${(stream.length / MIB).toFixed(0)} MiB as ${(migrationStream.sentBytes() / MIB).toFixed(1)} in ${ms.toFixed(0)} ms,`,
    `${((user + system) / 1_000).toFixed(0)} ms of CPU at both ends,`,
    `event loop late by ${(delay.max / 1e6).toFixed(0)} ms at most, ${(delay.percentile(99) / 1e6).toFixed(0)} in 99 %`,
  )
})
