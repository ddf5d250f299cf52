/**
 * The downloader's end of one channel: turns a source's messages into events. Events always use the image's chunk
 * indexes, even if the channel numbers chunks by their position in a list. A message that breaks the protocol ends the
 * conversation, with the reason.
 */
import { failureOf } from '../../protocols/errors.ts'
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import { SWARM_PART_BYTES } from '../../protocols/limits.ts'
import type { BlockAnswer, BlockRequest } from '../../protocols/swarm/block-messages.ts'
import { decodeSection, isSet, type Section } from '../../protocols/swarm/have-map.ts'
import { isUnknown } from '../../protocols/shape.ts'
import {
  type ChangeAnswer,
  type ChangeRequest,
  decode,
  encode,
  type Hello,
  type Message,
  parts,
  type Piece,
} from '../../protocols/swarm/messages.ts'
import type { Channel } from '../../protocols/transport.ts'
import { HASH_BYTES } from '../../storage/images/manifest.ts'
import { Outbox } from './outbox.ts'

export type ManifestEvent =
  | {
      readonly kind: 'tree'
      readonly bytes: number
      readonly chunkBytes: number
      readonly tops: Uint8Array
      readonly changes?: boolean
    }
  | ChangeAnswer
  /** A part of one group of the manifest's chunk hashes has arrived, and more parts follow. */
  | { readonly kind: 'group-part' }
  | { readonly kind: 'group'; readonly group: number; readonly encoded: Uint8Array }

export type SourceEvent =
  | ManifestEvent
  /** The source does not hold the manifest. The downloader may send it chunk ids with `list` instead. */
  | { readonly kind: 'unknown' }
  | {
      readonly kind: 'have'
      readonly total: number
      readonly from: number
      readonly count: number
      readonly bits: Uint8Array
      /**
       * Whether the source super-seeds. It then wants to know which chunks the downloader does not need, and which
       * chunks it receives later.
       */
      readonly gains: boolean
    }
  | { readonly kind: 'have-more'; readonly indexes: readonly number[] }
  | { readonly kind: 'peers'; readonly peers: readonly PeerId[] }
  | { readonly kind: 'piece'; readonly index: number; readonly frame: Uint8Array }
  | { readonly kind: 'lack'; readonly index: number }
  /** The source announces that it can send blocks, or answers a request about blocks. */
  | { readonly kind: 'blocks'; readonly message: BlockAnswer }
  | { readonly kind: 'bad'; readonly why: string }
  | { readonly kind: 'closed' }

/** An incomplete frame that is smaller than this counts as a short message, and not as an arriving chunk. */
const PARTIAL_BYTES_MIN = 1_024

export class Conversation {
  readonly peer: PeerId
  closed = false
  readonly #channel: Channel
  readonly #emit: (event: SourceEvent) => void
  readonly #outbox: Outbox
  /** Bytes of the incomplete frame at the last call of `isReceiving`. */
  #partialBytes = 0
  /**
   * The image's chunk index for each position in the list that `list` sent. `#listPlaces` is the inverse. Both are
   * undefined while the channel uses the image's own indexes.
   */
  #listedIndexes: readonly number[] | undefined
  #listPlaces: Map<number, number> | undefined
  #group: { group: number; total: number; bytes: number; parts: Uint8Array[] } | undefined
  #piece: { index: number; total: number; bytes: number; parts: Uint8Array[] } | undefined

  constructor(channel: Channel, emit: (event: SourceEvent) => void) {
    this.peer = channel.peer
    this.#channel = channel
    this.#emit = emit
    this.#outbox = new Outbox(channel)
    channel.onClose(() => this.#end({ kind: 'closed' }))
    channel.onFrame((frame) => {
      if (this.closed) return
      try {
        const event = this.#interpret(decode(frame))
        if (event !== undefined) this.#emit(event)
      } catch (error) {
        if (isUnknown(error)) return
        const failure = failureOf(error)
        this.#fail(
          failure.code === 'FRAME_INVALID' ? `${failure.at} is not ${failure.expected}` : failure.code,
        )
      }
    })
  }

  /**
   * Sends the opening message to a source. `blocks` says that this peer can receive single blocks of a chunk. With
   * `terms.group` the message also requests the image's manifest, starting with that group of chunk hashes.
   */
  hello(
    image: ImageId,
    blocks: boolean,
    terms: Pick<Hello, 'group' | 'changes' | 'gains' | 'need' | 'purpose'> = {},
  ): void {
    this.#channel.countAs?.(terms.purpose ?? 'images')
    const manifest = terms.group !== undefined
    this.#outbox.send(
      encode({ kind: 'hello', image, manifest, gains: true, ...terms, ...(blocks && { blocks }) }),
    )
  }

  ask(request: BlockRequest | ChangeRequest): void {
    this.#outbox.send(encode(request))
  }

  /** Requests more groups of the manifest's chunk hashes. */
  groups(groups: readonly number[]): void {
    this.#outbox.send(encode({ kind: 'groups', groups: [...groups] }))
  }

  /**
   * Sends a list of chunk ids to a source that lacks the manifest. `indexes` are the chunks' indexes in the image, in
   * the order of `hashes`.
   */
  list(indexes: readonly number[], hashes: Uint8Array): void {
    this.#listedIndexes = indexes
    this.#listPlaces = new Map(indexes.map((index, place) => [index, place]))
    this.#outbox.stream(listFrames(hashes))
  }

  needsNot(total: number, section: Section): void {
    this.#outbox.send(encode({ kind: 'have', total, ...section }))
  }

  /** Reports which chunks other sources hold. */
  elsewhere(total: number, section: Section): void {
    this.#outbox.send(encode({ kind: 'have', total, ...section, elsewhere: true }))
  }

  gained(indexes: readonly number[]): void {
    this.#outbox.send(encode({ kind: 'have-more', indexes: [...indexes] }))
  }

  want(indexes: readonly number[], isRaw = false): void {
    this.#outbox.send(
      encode({ kind: 'want', indexes: this.#toChannel(indexes), ...(isRaw && { raw: true }) }),
    )
  }

  cancel(indexes: readonly number[]): void {
    this.#outbox.send(encode({ kind: 'cancel', indexes: this.#toChannel(indexes) }))
  }

  wireBytes(): number {
    return this.#channel.sentBytes() + this.#channel.receivedBytes()
  }

  /** Whether more of an incomplete frame has arrived since the last call: on a slow link a chunk takes long. */
  isReceiving(): boolean {
    const before = this.#partialBytes
    this.#partialBytes = this.#channel.arrivingBytes()
    return this.#partialBytes !== before && this.#partialBytes >= PARTIAL_BYTES_MIN
  }

  /** Closes the channel. No event is emitted afterwards. */
  close(): void {
    if (this.closed) return
    this.closed = true
    this.#channel.close()
  }

  #end(event: SourceEvent): void {
    if (this.closed) return
    this.closed = true
    this.#emit(event)
  }

  #fail(why: string): void {
    this.#channel.close()
    this.#end({ kind: 'bad', why })
  }

  #interpret(message: Message | Piece): SourceEvent | undefined {
    switch (message.kind) {
      case 'unknown':
      case 'peers':
        return message
      case 'tree':
      case 'leaves':
      case 'slices':
        return message
      case 'group':
        return this.#groupPart(message)
      case 'have': {
        const { total, from, count, gains = false } = message
        if (from + count > total) return this.#refuse('a section past its end')
        const bits = decodeSection(message)
        if (this.#listedIndexes === undefined) return { kind: 'have', total, from, count, bits, gains }
        if (total !== this.#listedIndexes.length) return this.#refuse('a map of another list')
        const places: number[] = []
        for (let i = 0; i < count; i++) if (isSet(bits, i)) places.push(from + i)
        return { kind: 'have-more', indexes: this.#toImage(places) }
      }
      case 'have-more':
        return { kind: 'have-more', indexes: this.#toImage(message.indexes) }
      case 'piece':
        return this.#piecePart(message)
      case 'lack':
        return { kind: 'lack', index: this.#toImage([message.index])[0] ?? message.index }
      case 'blocks':
      case 'sketch':
      case 'prints':
      case 'delta':
      case 'plain':
        // Messages about blocks refer to an image, so they are invalid on a channel that is about a list of chunks.
        return this.#listedIndexes === undefined
          ? { kind: 'blocks', message }
          : this.#refuse('blocks of a list')
      case 'bye':
        this.close()
        return { kind: 'closed' }
      default:
        return this.#refuse(`a source that says ${message.kind}`)
    }
  }

  #groupPart({ group, total, at, data }: Extract<Message, { kind: 'group' }>): SourceEvent | undefined {
    if (at === 0) this.#group = { group, total, bytes: 0, parts: [] }
    const whole = this.#group
    if (whole === undefined || whole.group !== group || whole.total !== total || whole.bytes !== at)
      return this.#refuse('a group out of order')
    whole.parts.push(data)
    whole.bytes += data.length
    if (whole.bytes < total) return { kind: 'group-part' }
    this.#group = undefined
    if (whole.bytes > total) return this.#refuse('a group past its end')
    return { kind: 'group', group, encoded: Buffer.concat(whole.parts) }
  }

  #piecePart({ index, at, total, data }: Piece): SourceEvent | undefined {
    const whole = (frame: Uint8Array): SourceEvent => ({
      kind: 'piece',
      index: this.#toImage([index])[0] ?? index,
      frame,
    })
    if (at === 0 && data.length === total) return whole(data)
    if (at === 0) this.#piece = { index, total, bytes: 0, parts: [] }
    const piece = this.#piece
    if (piece === undefined || piece.index !== index || piece.total !== total || piece.bytes !== at)
      return this.#refuse('a piece out of order')
    piece.parts.push(data)
    piece.bytes += data.length
    if (piece.bytes < total) return undefined
    this.#piece = undefined
    return whole(Buffer.concat(piece.parts))
  }

  #refuse(why: string): undefined {
    this.#fail(why)
  }

  #toImage(indexes: readonly number[]): readonly number[] {
    const listed = this.#listedIndexes
    return listed === undefined ? indexes : indexes.flatMap((place) => listed[place] ?? [])
  }

  #toChannel(indexes: readonly number[]): number[] {
    const places = this.#listPlaces
    return places === undefined ? [...indexes] : indexes.flatMap((index) => places.get(index) ?? [])
  }
}

function* listFrames(hashes: Uint8Array): Generator<Uint8Array> {
  const chunks = Math.floor(SWARM_PART_BYTES / HASH_BYTES) * HASH_BYTES
  for (const { at, data } of parts(hashes, chunks))
    yield encode({ kind: 'list', total: hashes.length, at, data })
}
