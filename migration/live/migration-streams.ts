/**
 * The migration streams of one peer (migration-stream.ts), over its transport. Each has a codec in a thread of its own.
 *
 *   const streams = openMigrationStreams({ transport, clock, dice, chunks, manifests, blocks })
 *   streams.expect({ m, peer, images }, incoming)        at the destination, first
 *   streams.open({ m, peer, images }).memory(piece)      at the source
 */
import type { Clock, Dice } from '../../protocols/clock.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { MIGRATION_STREAM_VERSIONS_BYTES_MAX } from '../../protocols/limits.ts'
import { StreamReceiver } from '../../protocols/migration-stream/receiver.ts'
import type { Transport } from '../../protocols/transport.ts'
import { LIST_PART_BLOCKS, nextListPart } from '../../storage/images/block-lists.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { blockCount } from '../../storage/images/fingerprint.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import type { Blocks } from '../block-dedup/bases.ts'
import type { PackedVersions } from '../ram/versions.ts'
import { type BasesOf, closestBase } from './base-blocks.ts'
import { decoderThread, encoderThread } from './codec-thread.ts'
import type { CodecOrder, GuestDecoder, GuestEncoder, Remote } from './guest-codec.ts'
import { chunkReader, type ImagePorts, openImages, type ReadImageChunks } from './image-chunks.ts'
import { receiveStream } from './incoming.ts'
import { KnownMemories, type KnownMemory, type StreamEnds } from './known-memory.ts'
import { Outgoing } from './outgoing.ts'
import type { StreamOrder, MigrationStreams } from './migration-stream.ts'

export type StreamPorts = ImagePorts & {
  readonly transport: Transport
  readonly clock: Clock
  readonly dice: Dice
  /** Without the block lists of the images no page is sent as one of their blocks. */
  readonly blocks?: Blocks
  readonly basesOf?: BasesOf
}

/** Runs a codec; in a thread, except in simulations. */
export type Codecs = {
  encoder(order: CodecOrder, read: ReadImageChunks): Remote<GuestEncoder>
  decoder(order: CodecOrder, read: ReadImageChunks): Remote<GuestDecoder>
}

const THREADS: Codecs = { encoder: encoderThread, decoder: decoderThread }

type Disks = Pick<StreamOrder, 'vm' | 'images' | 'isDirect'>
type Versions = [versionBytes: number, known: PackedVersions | undefined]

export function openMigrationStreams(
  ports: StreamPorts,
  codecs: Codecs = THREADS,
): MigrationStreams & { stop(): void } {
  const receiver = new StreamReceiver(ports)

  const openEncoder = async (
    { vm, images, isDirect }: Disks,
    ...versions: Versions
  ): Promise<Remote<GuestEncoder>> => {
    const blocks = isDirect === true ? undefined : ports.blocks
    const found = await opened(images)
    const encoder = codecs.encoder(await orderOf(vm, found, versions), chunkReader(ports, found))
    for (const [at, manifest] of found.entries())
      if (blocks !== undefined && manifest !== undefined) await addList(encoder, at, manifest, blocks)
    return encoder
  }
  const openDecoder = async ({ vm, images }: Disks, ...versions: Versions): Promise<Remote<GuestDecoder>> => {
    const found = await opened(images)
    return codecs.decoder(await orderOf(vm, found, versions), chunkReader(ports, found))
  }
  const opened = (images: readonly ImageId[]): Promise<(Manifest | undefined)[]> =>
    new Promise((resolve) => openImages(ports, images, resolve))

  const orderOf = async (
    vm: VmId,
    found: readonly (Manifest | undefined)[],
    [versionBytes, known]: Versions,
  ): Promise<CodecOrder> => {
    const files = ports.basesOf?.(vm) ?? []
    const bases = await Promise.all(
      found.map(async (each) => each && closestBase(ports.manifests, files, each)),
    )
    return { images: found.map(sizeOf), bases, versionBytes, known }
  }
  const running = new Set<{ close(): void }>()
  const memories = new KnownMemories(ports.clock)
  const endsOf = (order: StreamOrder): Omit<StreamEnds<GuestEncoder | GuestDecoder>, 'open'> => ({
    ended: (migrationStream) => running.delete(migrationStream),
    finished: (codec) => memories.keep(order, codec),
  })
  return {
    async estimateMemory({ vm, peer, images }, pages) {
      const known = memories.find(vm)
      const versions = known?.peer === peer ? known.versions : undefined
      const encoder = await openEncoder({ vm, images }, MIGRATION_STREAM_VERSIONS_BYTES_MAX, versions)
      return encoder.estimateMemory(pages).finally(() => encoder.close())
    },
    open(order) {
      const open = openEncoder.bind(undefined, order)
      const migrationStream = new Outgoing(ports, order, memories.find(order.vm), { open, ...endsOf(order) })
      running.add(migrationStream)
      return migrationStream
    },
    expect(order, incoming) {
      const open = openDecoder.bind(undefined, order)
      const known = (): KnownMemory | undefined => memories.find(order.vm)
      const migrationStream = receiveStream(receiver, order, incoming, known, { open, ...endsOf(order) })
      running.add(migrationStream)
      return migrationStream
    },
    stop() {
      for (const migrationStream of running) migrationStream.close()
      memories.stop()
    },
  }
}

const sizeOf = (manifest: Manifest | undefined): CodecOrder['images'][number] =>
  manifest && { bytes: manifest.bytes, chunkBytes: manifest.chunkBytes }

/** An image without a list, or with a damaged one, only costs references. */
async function addList(
  encoder: Remote<GuestEncoder>,
  at: number,
  manifest: Manifest,
  { lists }: Blocks,
): Promise<void> {
  const end = blockCount(manifest.bytes) / LIST_PART_BLOCKS
  for (let part = nextListPart(manifest, 0); part < end; part = nextListPart(manifest, part + 1)) {
    const first = part * LIST_PART_BLOCKS
    const list = await toPromise<Uint8Array>((done) =>
      lists.read(manifest.image, first, LIST_PART_BLOCKS, done),
    ).catch(() => undefined)
    if (list === undefined) return
    await encoder.list(at, first, list)
  }
}
