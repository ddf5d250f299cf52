/** MigrationStreams on the simulator's network: what arrives is what was sent, whenever the link is cut. */
import { setImmediate as turn } from 'node:timers/promises'
import { zstdDecompressSync } from 'node:zlib'
import test from 'ava'
import type { MemoryShares } from '../../../migration/ram/encoder.ts'
import { GuestDecoder, GuestEncoder } from '../../../migration/live/guest-codec.ts'
import type { ReadChunks } from '../../../migration/live/image-blocks.ts'
import { type Codecs, openMigrationStreams } from '../../../migration/live/migration-streams.ts'
import type { MigrationStreams } from '../../../migration/live/migration-stream.ts'
import { SimBlockLists, SimBlockWork } from '../../../simulator/blocks.ts'
import { SimChunkStore, SimManifestStore } from '../../../simulator/chunk-store.ts'
import { type NetworkOptions, SimNetwork, type SimPeer } from '../../../simulator/network/network.ts'
import { World } from '../../../simulator/world.ts'
import { chunkAt } from '../../../storage/images/manifest.ts'
import { unpackChunk } from '../../../storage/images/stored-content.ts'
import { noise as incompressible } from '../../noise.ts'
import { head, part, section } from '../ram/guest-stream.ts'
import { imageOfBlocks, listOf, range } from '../swarm/support.ts'
import { seedsUpTo } from '../../tier.ts'
import { diskOf, M, noise, receiver, send, streamOf } from './support.ts'

const image = imageOfBlocks([...range(0, 100), undefined, undefined, ...range(200, 300)])
const disk = diskOf(image, (frame) => zstdDecompressSync(frame))
const changed = Buffer.from(disk)
for (const at of [5, 4_097, 70_000, 400_000]) changed.fill(at % 251, at, at + 60)
const stream = streamOf(disk, 4, 100)
const images = [image.manifest.image]

const readChunks: ReadChunks = (places) =>
  places.map(({ index }) => {
    const id = chunkAt(image.manifest, index)
    const frame = id === undefined ? undefined : image.frames.get(id)
    return frame === undefined ? new Uint8Array(0) : unpackChunk(frame)
  })
/** Without threads, whose time is not virtual. */
const codecs: Codecs = {
  encoder: (order) => {
    const encoder = new GuestEncoder(order, readChunks)
    return {
      list: async (...args) => encoder.list(...args),
      estimateMemory: async (...args) => encoder.estimateMemory(...args),
      memory: async (...args) => encoder.memory(...args),
      blocks: async (...args) => encoder.blocks(...args),
      zeros: async (...args) => encoder.zeros(...args),
      known: async () => encoder.known(),
      close: () => {},
    }
  },
  decoder: (order) => {
    const decoder = new GuestDecoder(order, readChunks)
    return {
      memory: async (...args) => decoder.memory(...args),
      blocks: async (...args) => decoder.blocks(...args),
      known: async () => decoder.known(),
      close: () => {},
    }
  },
}

class Stage {
  readonly world: World
  readonly network: SimNetwork

  constructor(seed: number, options: Partial<NetworkOptions> = {}) {
    this.world = new World(seed)
    this.network = new SimNetwork(this.world, { loss: 0, wanMs: { min: 20, max: 20 }, ...options })
  }

  start(id: string, used: Codecs = codecs): { sim: SimPeer; migrationStreams: MigrationStreams } {
    const sim = this.network.join(id, `site ${id}`)
    sim.transport.allow(new Map(['a', 'b'].map((peer) => [peer, []])))
    const migrationStreams = openMigrationStreams(
      {
        transport: sim.transport,
        clock: sim.life.clock,
        dice: this.world.random(`passages ${id} ${this.world.nowMs}`),
        chunks: new SimChunkStore(this.world, id, image.frames),
        manifests: new SimManifestStore(this.world, id, new Map([[image.manifest.image, image.manifest]])),
        blocks: {
          lists: new SimBlockLists(this.world, new Map([[image.manifest.image, listOf(image)]])),
          work: new SimBlockWork(this.world),
        },
      },
      used,
    )
    return { sim, migrationStreams }
  }

  /** Lets time pass until the promise is settled. */
  async settle(promise: Promise<void>, msMax = 120_000): Promise<unknown> {
    let outcome: { error?: unknown } | undefined
    promise.then(
      () => (outcome = {}),
      (error: unknown) => (outcome = { error }),
    )
    const endMs = this.world.nowMs + msMax
    while (this.world.nowMs < endMs) {
      await turn()
      if (outcome !== undefined) return outcome.error
      this.world.run(this.world.nowMs + 2)
    }
    throw new Error(`not settled within ${msMax} virtual ms`)
  }
}

const order = { m: M, vm: 'vm1', images }

test('carries memory and changed blocks, and little more than what differs', async (t) => {
  const stage = new Stage(1)
  const a = stage.start('a')
  const b = stage.start('b')
  const { arrived, incoming } = receiver(disk)
  b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
  const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
  t.is(await stage.settle(send(migrationStream, stream, changed)), undefined)
  t.true(Buffer.concat(arrived.stream).equals(stream))
  t.true(arrived.disk.equals(changed))
  t.deepEqual(arrived.calls, ['memory', 'blocks', 'memory', 'ended', 'finish'])
  t.is(arrived.failure, undefined)
  t.log(`${stream.length} bytes crossed as ${migrationStream.sentBytes()}`)
  t.true(migrationStream.sentBytes() < stream.length / 4)
})

for (const [what, preparedFor, expected] of [
  ['its images is the one that it uses', images, ['opened']],
  ['other images is closed', [], ['opened', 'opened', 'closed']],
] as const)
  test(`an encoder that was opened before a migration stream for ${what}`, async (t) => {
    const stage = new Stage(1)
    const calls: string[] = []
    const encoder: Codecs['encoder'] = (...args) => {
      calls.push('opened')
      return { ...codecs.encoder(...args), close: () => void calls.push('closed') }
    }
    const a = stage.start('a', { ...codecs, encoder })
    const b = stage.start('b')
    a.migrationStreams.prepare({ ...order, images: preparedFor, peer: 'b' })
    await stage.settle(new Promise((resolve) => stage.world.after(100, resolve)))
    t.deepEqual(calls, ['opened'])
    const { arrived, incoming } = receiver(disk)
    b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
    const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
    t.is(await stage.settle(send(migrationStream, stream, changed)), undefined)
    t.true(Buffer.concat(arrived.stream).equals(stream) && arrived.disk.equals(changed))
    t.true(migrationStream.sentBytes() < stream.length / 4)
    t.deepEqual(calls.toSorted(), expected.toSorted())
  })

test('zeros replace what the destination has, also blocks sent before, and free space costs nothing', async (t) => {
  const CHUNK = 256 * 1024
  // Data, then a GiB that is free in the image.
  const size = { bytes: CHUNK + 1024 ** 3, chunkBytes: CHUNK }
  const read: ReadChunks = (places) => places.map(({ index }) => disk.subarray(0, index === 0 ? CHUNK : 0))
  const terms = { images: [size], versionBytes: 0 }
  const encoder = new GuestEncoder(terms, read)
  const decoder = new GuestDecoder(terms, read)
  const copy = Buffer.concat([disk.subarray(0, CHUNK), Buffer.alloc(2 * CHUNK)])
  const written = encoder.blocks({ disk: 0, position: 2 * CHUNK, content: incompressible(8_192, 1) })
  const trimmed = encoder.zeros({ disk: 0, position: 4_096, length: size.bytes - 4_096 })
  for (const { position, content } of [...written, ...trimmed].flatMap((part) => decoder.blocks(part)))
    copy.set(content, position)
  t.true(copy.equals(Buffer.concat([disk.subarray(0, 4_096)], 3 * CHUNK)))
  t.is(trimmed.length, 2)
})

test('the source learns why the destination has closed a migration stream', async (t) => {
  const stage = new Stage(1)
  const a = stage.start('a')
  const b = stage.start('b')
  const failure = { code: 'HYPERVISOR', vm: 'web', why: 'QEMU at the destination has ended' } as const
  const { incoming } = receiver(disk, async () => expected.close(failure))
  const expected = b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
  t.like(await stage.settle(send(a.migrationStreams.open({ ...order, peer: 'b' }), stream, changed)), {
    failure,
  })
})

test("a full disk at the destination is not taken for the source's", async (t) => {
  const stage = new Stage(1)
  const a = stage.start('a')
  const b = stage.start('b')
  const { incoming } = receiver(disk, async () => expected.close({ code: 'DISK_FULL', path: 'a file' }))
  const expected = b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
  t.like(await stage.settle(send(a.migrationStreams.open({ ...order, peer: 'b' }), stream, changed)), {
    failure: { code: 'DISK_FULL', isAtDestination: true },
  })
})

test('pages weigh what is neither zeros nor a block of the image', async (t) => {
  const stage = new Stage(1)
  const { migrationStreams } = stage.start('a')
  const page = 4_096
  const pages = Buffer.concat([Buffer.alloc(4 * page), disk.subarray(0, 3 * page), incompressible(page, 1)])
  let shares: MemoryShares = { used: 0, onWire: 0 }
  await stage.settle(
    migrationStreams
      .estimateMemory({ ...order, peer: 'b' }, Promise.resolve(pages))
      .then((found) => void (shares = found)),
  )
  t.is(shares.used, 0.5)
  t.is(Math.round(shares.onWire * 8), 1)
  t.is(Math.round((shares.savedByLookUps ?? 0) * 8), 3)
})

test('goes on after every cut', async (t) => {
  for (const seed of seedsUpTo(6)) {
    const stage = new Stage(seed, { uplinkMbit: 1 })
    const dice = stage.world.random('cuts')
    const a = stage.start('a')
    const b = stage.start('b')
    const { arrived, incoming } = receiver(disk)
    b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
    const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
    const cut = (): void => {
      stage.network.cut('a', 'b')
      stage.world.after(dice() * 12_000, () => {
        stage.network.healPair('a', 'b')
        stage.world.after(dice() * 1_500, cut)
      })
    }
    stage.world.after(dice() * 1_000, cut)
    t.is(await stage.settle(send(migrationStream, stream, changed), 600_000), undefined, `seed ${seed}`)
    t.true(Buffer.concat(arrived.stream).equals(stream), `seed ${seed}`)
    t.true(arrived.disk.equals(changed))
    t.deepEqual(arrived.calls, ['memory', 'blocks', 'memory', 'ended', 'finish'])
  }
})

test('the way back sends only what has changed, while both ends remember the guest', async (t) => {
  const stage = new Stage(1)
  const ends = { a: stage.start('a'), b: stage.start('b') }
  let number = 0
  /** @returns bytes on the link */
  const carry = async (from: 'a' | 'b', to: 'a' | 'b', content: Buffer): Promise<number> => {
    const { arrived, incoming } = receiver(disk)
    const attempt = { ...order, m: `${M}.${++number}` }
    ends[to].migrationStreams.expect({ ...attempt, peer: from }, incoming)
    const migrationStream = ends[from].migrationStreams.open({ ...attempt, peer: to })
    t.is(await stage.settle(send(migrationStream, content, disk)), undefined)
    t.true(Buffer.concat(arrived.stream).equals(content))
    // Both ends pack what they know.
    for (let steps = 0; steps < 30; steps++) {
      await turn()
      stage.world.run(stage.world.nowMs + 100)
    }
    return migrationStream.sentBytes()
  }
  const pages = Array.from({ length: 200 }, (_, at) => noise(4_096, at + 1_000))
  const memory = (changedPages: number): Buffer => {
    for (const page of pages.slice(0, changedPages)) page.fill(changedPages, 0, 50)
    return Buffer.concat([
      head(),
      part(pages.map((content, page) => ({ block: 'pc.ram', page, content }))),
      part([], true),
      section(4, 9, noise(5_000, 5)),
    ])
  }
  const first = await carry('a', 'b', memory(0))
  const back = await carry('b', 'a', memory(20))
  const again = await carry('a', 'b', memory(0))
  t.true(back < first / 5 && again < first / 20, `${first}, ${back}, ${again} bytes`)
  stage.world.run(stage.world.nowMs + 3_600_000)
  const late = await carry('b', 'a', memory(0))
  t.true(late > first * 0.9, `${late} bytes`)
})

test('reads that follow each other share a frame, until a pause is near', async (t) => {
  const stage = new Stage(1)
  const a = stage.start('a')
  const b = stage.start('b')
  const { arrived, incoming } = receiver(disk)
  b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
  const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
  const wait = (ms: number) => new Promise<void>((resolve) => void a.sim.life.clock.after(ms, resolve))
  const trickle = async (): Promise<void> => {
    for (let read = 0; read < 3; read++) await migrationStream.memory(noise(1_000, read)).then(() => wait(10))
    await wait(1_000)
  }
  // The migration stream opens meanwhile.
  await stage.settle(trickle())
  await stage.settle(trickle())
  migrationStream.expectPause()
  await stage.settle(trickle())
  t.deepEqual(
    arrived.stream.map(({ length }) => length),
    [3_000, 3_000, 1_000, 1_000, 1_000],
  )
})

test('the end waits for little more than the link', async (t) => {
  for (const [uplinkMbit, latencyMs] of [
    [20, 20],
    [50, 5],
    [5, 60],
  ] as const) {
    const stage = new Stage(1, { uplinkMbit, wanMs: { min: latencyMs, max: latencyMs } })
    const a = stage.start('a')
    const b = stage.start('b')
    const { arrived, incoming } = receiver(disk)
    b.migrationStreams.expect({ ...order, peer: 'a' }, incoming)
    const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
    const fresh = noise(uplinkMbit * 150_000, 1)
    const busy = async (): Promise<void> => {
      for (let at = 0; at < fresh.length; at += 60_000) {
        if (at >= fresh.length / 2) migrationStream.expectPause()
        await migrationStream.memory(fresh.subarray(at, at + 60_000))
      }
    }
    t.is(await stage.settle(busy()), undefined)
    const pausedMs = stage.world.nowMs
    const end = async (): Promise<void> => {
      migrationStream.paused()
      await migrationStream.blocks(0, 0, changed.subarray(0, 8_192))
      await migrationStream.memoryEnded()
      await migrationStream.finish()
    }
    t.is(await stage.settle(end()), undefined)
    t.is(Buffer.concat(arrived.stream).length, fresh.length)
    const ms = stage.world.nowMs - pausedMs - 2 * latencyMs
    t.log(`${uplinkMbit} Mbit/s, ${2 * latencyMs} ms: ${ms.toFixed(0)} ms more than a round trip`)
    t.true(ms < 100)
  }
})

for (const [what, backlogBytes, isCut, landsSoon] of [
  ['a few pages', 8_192, false, true],
  ['seconds of the link', 1_500_000, false, false],
  ['a few pages behind frames that a cut link has held up', 8_192, true, false],
] as const)
  test(`the end ${landsSoon ? 'lands' : 'does not land'} soon when it is ${what}`, async (t) => {
    const stage = new Stage(1, { uplinkMbit: 5, wanMs: { min: 40, max: 40 } })
    const a = stage.start('a')
    const b = stage.start('b')
    b.migrationStreams.expect({ ...order, peer: 'a' }, receiver(disk).incoming)
    const migrationStream = a.migrationStreams.open({ ...order, peer: 'b' })
    const pause = (ms: number) => stage.settle(new Promise<void>((resolve) => stage.world.after(ms, resolve)))
    for (let piece = 0; piece < 20; piece++)
      await stage.settle(migrationStream.memory(incompressible(30_000, piece)))
    await pause(1_000)
    migrationStream.paused()
    if (isCut) {
      stage.network.cut('a', 'b')
      await stage.settle(migrationStream.memory(incompressible(4_096, 'early')))
      await pause(500)
    }
    let found: boolean | undefined
    const end = async (): Promise<void> => {
      await migrationStream.memory(incompressible(backlogBytes, 'last'))
      await migrationStream.memoryEnded()
      migrationStream.finish().catch(() => {})
      found = await migrationStream.landsSoon()
    }
    await stage.settle(end())
    t.is(found, landsSoon)
  })
