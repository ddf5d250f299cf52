/**
 * Serves the chunks of this peer to downloaders, with one session for each channel.
 *
 * Bounds: at most SERVE_AHEAD_BYTES_MAX of frames are read before a channel takes them, and SERVE_READS_MAX chunks are
 * read at once. Sessions take turns, so a downloader with many requests does not starve the others. Chunks are sent as
 * they are stored. A chunk that lies in a disk's file is compressed first, unless a peer of this site asks for it raw.
 */
import { type Failure, failureOf } from '../../protocols/errors.ts'
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import {
  HAVE_COPIES_MS,
  HAVE_MORE_MS,
  INDEXES_MAX,
  REQUESTS_PER_SOURCE_MAX,
  SERVE_READS_MAX,
  SERVED_CHANNELS_MAX,
  SERVED_LISTS_MAX,
  SOURCES_MAX,
} from '../../protocols/limits.ts'
import {
  decode,
  encode,
  type Message,
  parts,
  PIECE_BYTES_MAX,
  pieceHead,
  PROTOCOL,
} from '../../protocols/swarm/messages.ts'
import type { Done } from '../../protocols/outcome.ts'
import { isUnknown } from '../../protocols/shape.ts'
import { Tasks } from '../../protocols/tasks.ts'
import type { Channel } from '../../protocols/transport.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { BlockServer } from './block-server.ts'
import { serveCosts } from './cost-server.ts'
import { Seeder } from './seeder.ts'
import { Session } from './session.ts'
import type { SwarmPorts } from './ports.ts'

export class Server {
  readonly #ports: SwarmPorts
  readonly #downloaderChanged: (peer: PeerId, image: ImageId, isActive: boolean) => void
  /** The open sessions, in round-robin order. */
  readonly #sessions: Session[] = []
  /** A super-seeder for each complete image that is being downloaded from this peer. */
  readonly #seeders = new Map<ImageId, Seeder>()
  readonly #blocks: BlockServer | undefined
  #reads = 0
  readonly #tasks: Tasks

  /**
   * `downloaderChanged` is called when a peer starts or stops downloading an image from this peer. While it downloads,
   * that peer is also a source of the image.
   */
  constructor(
    ports: SwarmPorts,
    downloaderChanged: (peer: PeerId, image: ImageId, isActive: boolean) => void,
  ) {
    this.#tasks = new Tasks(ports.clock)
    this.#ports = ports
    this.#downloaderChanged = downloaderChanged
    this.#blocks = ports.blocks === undefined ? undefined : new BlockServer({ ...ports, ...ports.blocks })
    if (this.#blocks !== undefined) serveCosts(ports, this.#blocks)
    ports.transport.serve(PROTOCOL, { channel: (_, channel) => this.#open(channel) })
  }

  /**
   * Announces a newly stored chunk to the downloaders of its image within HAVE_MORE_MS. If the chunk came from this
   * site (`isCopy`), the announcement to other sites is less urgent and may wait longer.
   */
  chunkStored(image: ImageId, index: number, id: ChunkId, isCopy: boolean): void {
    const nowMs = this.#ports.clock.nowMs()
    for (const session of this.#sessions) {
      const canWait = isCopy && this.#isOtherSite(session.channel.peer)
      session.chunkStored(image, index, id, nowMs + (canWait ? HAVE_COPIES_MS : HAVE_MORE_MS))
    }
    this.#scheduleReport()
  }

  #scheduleReport(): void {
    if (!this.#sessions.some(({ reportDueMs }) => reportDueMs < Infinity)) return
    this.#tasks.soon('report', HAVE_MORE_MS, () => {
      const nowMs = this.#ports.clock.nowMs()
      for (const session of this.#sessions)
        if (session.reportDueMs <= nowMs)
          for (const indexes of session.takeGains(INDEXES_MAX))
            session.outbox.send(encode({ kind: 'have-more', indexes }))
      this.#scheduleReport()
    })
  }

  #isOtherSite(peer: PeerId): boolean {
    const { siteOf, transport } = this.#ports
    return siteOf !== undefined && siteOf(peer) !== siteOf(transport.self)
  }

  /** Returns the peers that are downloading the image from this peer. */
  downloadersOf(image: ImageId): PeerId[] {
    return this.#sessions.flatMap((session) => (session.image === image ? session.channel.peer : []))
  }

  stop(): void {
    this.#tasks.stop()
    for (const session of this.#sessions.slice()) {
      session.channel.close()
      this.#close(session)
    }
  }

  #open(channel: Channel): void {
    if (this.#tasks.isStopped || this.#sessions.length >= SERVED_CHANNELS_MAX) {
      channel.send(encode({ kind: 'bye', why: 'too many channels' }))
      return channel.close()
    }
    const session = new Session(channel, this.#ports, {
      drained: () => this.#startReads(),
      whole: (whole, manifest) => this.#seed(whole, manifest),
    })
    this.#sessions.push(session)
    channel.onClose(() => this.#close(session))
    channel.onFrame((frame) => {
      if (session.closed) return
      // Enforces the traffic budget. Downloaders stop by themselves when it is used up, unless they have not
      // yet seen that in the mesh's log.
      if (this.#ports.mayServe?.(channel.peer) === false) {
        channel.close()
        return this.#close(session)
      }
      try {
        this.#receive(session, frame)
      } catch (error) {
        if (!isUnknown(error)) this.#refuse(session, failureOf(error))
      }
    })
  }

  #close(session: Session): void {
    session.close()
    const at = this.#sessions.indexOf(session)
    if (at < 0) return
    this.#sessions.splice(at, 1)
    if (session.image !== undefined) this.#downloaderChanged(session.channel.peer, session.image, false)
    const seeder = this.#seederOf(session)
    seeder?.leave(session)
    if (seeder?.isIdle === true) this.#seeders.delete(session.image as ImageId)
  }

  /** Starts super-seeding an image to the session. This peer must hold the whole image. */
  #seed(session: Session, manifest: Manifest): void {
    let seeder = this.#seeders.get(manifest.image)
    if (seeder === undefined) this.#seeders.set(manifest.image, (seeder = new Seeder(manifest, this.#ports)))
    seeder.join(session)
  }

  #seederOf({ image }: Session): Seeder | undefined {
    return image === undefined ? undefined : this.#seeders.get(image)
  }

  #refuse(session: Session, failure: Failure): void {
    const why = failure.code === 'FRAME_INVALID' ? `${failure.at} is not ${failure.expected}` : failure.code
    this.#ports.transport.blame(session.channel.peer, `swarm: ${why}`)
    session.channel.close()
    this.#close(session)
  }

  #receive(session: Session, frame: Uint8Array): void {
    const message = decode(frame)
    if (!this.#isAllowed(session, message)) {
      session.channel.send(encode({ kind: 'bye', why: 'it is not for that site' }))
      session.channel.close()
      return this.#close(session)
    }
    switch (message.kind) {
      case 'hello':
        session.channel.countAs?.(message.purpose ?? 'images')
        // Support for sending single blocks of a chunk is announced first, because the downloader may ask for blocks as
        // soon as it knows the image's chunks.
        if (message.blocks === true && this.#blocks !== undefined)
          session.outbox.send(encode({ kind: 'blocks', heartbeat: true }))
        if (!session.hello(message)) return this.#protocolError(session, 'another image')
        this.#introduce(session, message.image)
        return this.#downloaderChanged(session.channel.peer, message.image, true)
      case 'groups':
        return session.groups(message.groups) ? undefined : this.#protocolError(session, 'groups out of turn')
      case 'leaves-of':
      case 'slices-of':
        return session.changes(message) ? undefined : this.#protocolError(session, 'changes out of turn')
      case 'list':
        if (this.#sessions.filter((other) => other !== session && other.hasList).length >= SERVED_LISTS_MAX) {
          session.outbox.send(encode({ kind: 'bye', why: 'too many lists' }))
          return session.channel.close()
        }
        return session.list(message.total, message.at, message.data)
          ? undefined
          : this.#protocolError(session, 'a list out of order')
      case 'want':
        for (const index of message.indexes) session.wants.add(index)
        session.form = message.raw === true && !this.#isOtherSite(session.channel.peer) ? 'any' : 'compressed'
        if (session.wants.size > 2 * REQUESTS_PER_SOURCE_MAX)
          return this.#protocolError(session, 'too many requests')
        this.#seederOf(session)?.wanted(session, message.indexes)
        return this.#startReads()
      case 'have':
        if (
          this.#seederOf(session)?.receiveMap(session, message.total, message, message.elsewhere === true) !==
          true
        )
          this.#protocolError(session, 'a map that was not asked for')
        return
      case 'have-more':
        return this.#seederOf(session)?.gained(session, message.indexes)
      case 'cancel':
        for (const index of message.indexes) session.wants.delete(index)
        return
      case 'sketch-of':
      case 'prints-of':
      case 'blocks-of': {
        const fault = this.#blocks === undefined ? 'blocks, unasked' : this.#blocks.request(session, message)
        if (fault !== undefined) return this.#protocolError(session, fault)
        // A request for a chunk's blocks counts as a request for the chunk.
        if (message.kind === 'blocks-of') this.#seederOf(session)?.wanted(session, message.indexes)
        else this.#seederOf(session)?.byBlocks(session)
        return
      }
      case 'bye':
        return
      default:
        return this.#protocolError(session, `a downloader that says ${(message as Message).kind}`)
    }
  }

  #isAllowed({ channel: { peer }, image }: Session, message: ReturnType<typeof decode>): boolean {
    const { mayRead = () => true } = this.#ports
    if (message.kind === 'hello') return message.image === image || mayRead(peer, message.image)
    return message.kind !== 'list' || mayRead(peer)
  }

  /** Tells the downloaders of an image of each other, so that they exchange chunks. */
  #introduce(session: Session, image: ImageId): void {
    if (session.isIntroduced) return
    session.isIntroduced = true
    const others = this.#sessions.filter((other) => other !== session && other.image === image)
    if (others.length === 0) return
    const newest = others.slice(-SOURCES_MAX).map(({ channel }) => channel.peer)
    session.outbox.send(encode({ kind: 'peers', peers: newest }))
    const newcomer = encode({ kind: 'peers', peers: [session.channel.peer] })
    for (const other of others) other.outbox.send(newcomer)
  }

  #protocolError(session: Session, why: string): void {
    this.#refuse(session, { code: 'FRAME_INVALID', at: 'swarm', expected: `sensible: ${why}` })
  }

  /** Starts chunk reads up to SERVE_READS_MAX, one for each session in turn. */
  #startReads(): void {
    // Waits until several reads can start at once, so that the store's index looks them up together.
    if (this.#reads > SERVE_READS_MAX / 2) return
    for (let idle = 0; idle < this.#sessions.length && this.#reads < SERVE_READS_MAX;) {
      const session = this.#sessions.shift() as Session
      this.#sessions.push(session)
      const index = session.next()
      if (index === undefined) idle++
      else {
        idle = 0
        this.#read(session, index)
      }
    }
  }

  #read(session: Session, index: number): void {
    const id = session.idAt(index)
    if (id === undefined) return session.outbox.send(encode({ kind: 'lack', index }))
    this.#reads++
    session.reads++
    const send: Done<Uint8Array> = (outcome) => {
      this.#reads--
      session.reads--
      if (!session.closed) {
        if (outcome.ok)
          for (const { at, data } of parts(outcome.value, PIECE_BYTES_MAX))
            session.outbox.send(pieceHead({ index, at, total: outcome.value.length }), data)
        // The chunk is missing or damaged on disk; another source may hold it.
        else {
          session.outbox.send(encode({ kind: 'lack', index }))
          this.#seederOf(session)?.chunkLost(session, index)
        }
      }
      this.#startReads()
    }
    this.#ports.chunks.read(id, send, session.form)
  }
}
