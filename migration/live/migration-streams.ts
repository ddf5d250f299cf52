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
import type { Manifest } from '../../storage/images/manifest.ts'
import type { Blocks } from '../block-dedup/bases.ts'
import type { PackedVersions } from '../ram/versions.ts'
import { type BasesOf, closestBase } from './base-blocks.ts'
import { decoderThread, encoderThread } from './codec-thread.ts'
import type { CodecOrder, GuestDecoder, GuestEncoder, Remote } from './guest-codec.ts'
import { chunkReader, type ImagePorts, openImages, type ReadImageChunks } from './image-chunks.ts'
import { receiveStream } from './incoming.ts'
import { addLists } from './encoder-lists.ts'
import { KnownMemories, type KnownMemory, type StreamEnds } from './known-memory.ts'
import { Outgoing } from './outgoing.ts'
import { PreparedEncoders } from './prepared-encoders.ts'
import type { StreamOrder, MigrationStreams } from './migration-stream.ts'

export type StreamPorts = ImagePorts & {
  readonly transport: Transport
  readonly clock: Clock
  readonly dice: Dice
  /** The block lists of the images. Without them, no page of memory is sent as a reference to a disk block. */
  readonly blocks?: Blocks
  readonly basesOf?: BasesOf
}

/** Starts encoders and decoders. They run in worker threads, except in simulations. */
export type Codecs = {
  encoder(order: CodecOrder, read: ReadImageChunks): Remote<GuestEncoder>
  decoder(order: CodecOrder, read: ReadImageChunks): Remote<GuestDecoder>
}

const THREADS: Codecs = { encoder: encoderThread, decoder: decoderThread }

type Disks = Pick<StreamOrder, 'vm' | 'images' | 'isDirect' | 'whenListed'>
type Versions = [versionBytes: number, known: PackedVersions | undefined]

export function openMigrationStreams(
  ports: StreamPorts,
  codecs: Codecs = THREADS,
): MigrationStreams & { stop(): void } {
  const receiver = new StreamReceiver(ports)

  const openEncoder = async (
    { vm, images, isDirect, whenListed }: Disks,
    ...versions: Versions
  ): Promise<Remote<GuestEncoder>> => {
    const blocks = isDirect === true ? undefined : ports.blocks
    const found = await opened(images)
    const encoder = codecs.encoder(await orderOf(vm, found, versions), chunkReader(ports, found))
    if (blocks !== undefined) await addLists(encoder, found, { ...ports, lists: blocks.lists, whenListed })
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
  const prepared = new PreparedEncoders(ports.clock)
  /** Returns the page versions from an earlier stream with `peer`. That peer holds them too, unless it has restarted. */
  const knownAt = ({ vm, peer }: Pick<StreamOrder, 'vm' | 'peer'>): PackedVersions | undefined => {
    const known = memories.find(vm)
    return known?.peer === peer ? known.versions : undefined
  }
  return {
    async estimateMemory(order, pages) {
      // QEMU's own stream is compressed too, but cannot refer to pages of an earlier stream.
      const known = order.isDirect === true ? undefined : knownAt(order)
      const encoder = await openEncoder(order, MIGRATION_STREAM_VERSIONS_BYTES_MAX, known)
      return pages.then((read) => encoder.estimateMemory(read)).finally(() => encoder.close())
    },
    prepare(order) {
      const known = knownAt(order)
      const encoder = openEncoder(order, MIGRATION_STREAM_VERSIONS_BYTES_MAX, known)
      prepared.keep(order.vm, { images: order.images, known }, encoder)
    },
    open(order) {
      const open = (versionBytes: number, known: PackedVersions | undefined) =>
        prepared.take(order.vm, { images: order.images, known }) ?? openEncoder(order, versionBytes, known)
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
      prepared.stop()
    },
  }
}

const sizeOf = (manifest: Manifest | undefined): CodecOrder['images'][number] =>
  manifest && { bytes: manifest.bytes, chunkBytes: manifest.chunkBytes }
