/**
 * Manages the peers that one download knows, and its channels to them. At most SOURCES_MAX channels are open at once,
 * and this site's peers come first. A lost peer is dialled again after a backoff, unless it is banned.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { IDLE_SOURCE_MS, RECONNECT_MS_MAX, RECONNECT_MS_MIN, SOURCES_MAX } from '../../protocols/limits.ts'
import { bucket } from '../../protocols/rate/bucket.ts'
import { CAP_BURST_MS } from '../../protocols/rate/caps.ts'
import { PROTOCOL } from '../../protocols/swarm/messages.ts'
import { backoff, type Backoff } from '../../protocols/tasks.ts'
import { Conversation, type SourceEvent } from './conversation.ts'
import type { SwarmPorts } from './ports.ts'
import type { Report } from './progress.ts'

/**
 * The most peers that a download remembers. They are enough to choose from, and bound the memory that the directory's
 * answers can take.
 */
export const KNOWN_MAX = 1_024

/** How long dials to other sites wait for this site's peers to answer. A local peer that takes longer is busy or gone. */
const LOCAL_FIRST_MS = 2_000
/**
 * The most concurrent dials to other sites. A dial that takes longer than REMOTE_CALL_MS no longer counts. When a dozen
 * peers each dial a dozen peers at the same moment, slow links lose so many first packets that some peers are never
 * reached.
 */
const REMOTE_CALLS_MAX = 4
const REMOTE_CALL_MS = 1_500

export type SourceChannel = {
  readonly peer: PeerId
  readonly isSameSite: boolean
  isOpening: boolean
  /** When the source was last dialled. */
  calledMs: number
  conversation: Conversation | undefined
  retryAtMs: number
  readonly pauses: Backoff
  /** When this peer last asked the source which chunks it holds, or 0 if it has not asked yet. */
  helloMs: number
  /** Whether the source was asked for the manifest and has not refused. */
  isAskedForManifest: boolean
  /** Whether the source has answered that it does not hold the manifest. */
  lacksManifest: boolean
  /** Whether the source was sent the list of missing chunks. */
  hasList: boolean
  /** Whether the picker uses the peer as a source. */
  isSource: boolean
  /** Whether the source super-seeds, and so must be told which chunks this peer gains. */
  superSeeds: boolean
  /** Whether the source has announced that it can send blocks. */
  sendsBlocks: boolean
}

/** Returns whether the channel occupies one of the SOURCES_MAX connection slots. */
const isUsed = ({ isOpening, conversation }: SourceChannel): boolean =>
  isOpening || conversation !== undefined

export class SourceChannels {
  /**
   * Whether peers at metered sites may be dialled. It starts as false, because even opening a channel costs such a site
   * kilobytes.
   */
  callsMetered = false
  readonly #ports: SwarmPorts
  readonly #isBanned: (peer: PeerId) => boolean
  readonly #opened: (channel: SourceChannel) => void
  readonly #received: (channel: SourceChannel, event: SourceEvent) => void
  readonly #channels = new Map<PeerId, SourceChannel>()
  /** The traffic of closed channels, for each peer. */
  readonly #closedBytes = new Map<PeerId, number>()
  #closed = false
  /** Limits what all channels receive together. */
  readonly #limit = bucket(Infinity, CAP_BURST_MS)

  constructor(
    ports: SwarmPorts,
    isBanned: (peer: PeerId) => boolean,
    on: {
      readonly opened: (channel: SourceChannel) => void
      readonly received: (channel: SourceChannel, event: SourceEvent) => void
    },
  ) {
    this.#ports = ports
    this.#isBanned = isBanned
    this.#opened = on.opened
    this.#received = on.received
  }

  add(peer: PeerId, isSameSite: boolean): void {
    if (peer === this.#ports.transport.self || this.#channels.has(peer) || this.#channels.size >= KNOWN_MAX)
      return
    this.#channels.set(peer, {
      peer,
      isSameSite,
      isOpening: false,
      calledMs: 0,
      conversation: undefined,
      retryAtMs: 0,
      pauses: backoff(RECONNECT_MS_MIN, RECONNECT_MS_MAX),
      helloMs: 0,
      isAskedForManifest: false,
      lacksManifest: false,
      hasList: false,
      isSource: false,
      superSeeds: false,
      sendsBlocks: false,
    })
  }

  /** Whether any peer is known. */
  get hasPeers(): boolean {
    return this.#channels.size > 0
  }

  all(): Iterable<SourceChannel> {
    return this.#channels.values()
  }

  get(peer: PeerId): SourceChannel | undefined {
    return this.#channels.get(peer)
  }

  /** Returns the sources whose channel is open. */
  open(): SourceChannel[] {
    return [...this.#channels.values()].filter(({ conversation }) => conversation !== undefined)
  }

  /**
   * Opens channels while there are free slots and peers to dial. Once there is a source, this site's peers go first: a
   * download that does not know their chunks yet would fetch the same ones from another site.
   */
  connect(nowMs: number): void {
    const channels = [...this.#channels.values()]
    let places = SOURCES_MAX - channels.filter(isUsed).length
    const call = (isSameSite: boolean, max: number): void => {
      for (const channel of channels) {
        if (places <= 0 || max <= 0) return
        if (channel.isSameSite !== isSameSite || !this.#isReady(channel, nowMs)) continue
        places--
        max--
        this.#dial(channel)
      }
    }
    call(true, places)
    const isAwaited = ({
      isSameSite,
      isOpening,
      conversation,
      isSource,
      lacksManifest,
      calledMs,
    }: SourceChannel): boolean =>
      isSameSite &&
      (isOpening || (conversation !== undefined && !isSource && !lacksManifest)) &&
      nowMs - calledMs < LOCAL_FIRST_MS
    if (channels.some(({ isSource }) => isSource) && channels.some(isAwaited)) return
    const isCalled = ({ isSameSite, isOpening, calledMs }: SourceChannel): boolean =>
      !isSameSite && isOpening && nowMs - calledMs < REMOTE_CALL_MS
    call(false, REMOTE_CALLS_MAX - channels.filter(isCalled).length)
  }

  /** Returns whether the peer may be dialled at this time. */
  #isReady(channel: SourceChannel, nowMs: number): boolean {
    if (!this.callsMetered && this.#ports.isMetered?.(channel.peer) === true) return false
    return !isUsed(channel) && channel.retryAtMs <= nowMs && !this.#isBanned(channel.peer)
  }

  /**
   * Closes channels to sources that have nothing to send while other peers wait for a slot. Otherwise, with more known
   * peers than slots, the only peer that holds the remaining chunks might never be dialled.
   */
  makeRoom(nowMs: number, isIdle: (peer: PeerId) => boolean): void {
    const channels = [...this.#channels.values()]
    if (channels.filter(isUsed).length < SOURCES_MAX) return
    let waiting = channels.filter((channel) => this.#isReady(channel, nowMs)).length
    for (const channel of channels) {
      if (waiting === 0) return
      const called =
        channel.conversation !== undefined && channel.helloMs > 0 && nowMs - channel.helloMs > IDLE_SOURCE_MS
      if (!called || !isIdle(channel.peer)) continue
      this.disconnect(channel)
      waiting--
    }
  }

  /** Closes the channel. The peer is dialled again after a backoff. */
  disconnect(channel: SourceChannel): void {
    const { conversation } = channel
    if (conversation === undefined) return
    conversation.close()
    this.#closedBytes.set(channel.peer, (this.#closedBytes.get(channel.peer) ?? 0) + conversation.wireBytes())
    channel.conversation = undefined
    channel.isAskedForManifest = false
    channel.lacksManifest = false
    channel.hasList = false
    channel.isSource = false
    channel.superSeeds = false
    channel.sendsBlocks = false
    channel.helloMs = 0
    this.#retryLater(channel)
  }

  limit(bytesPerSecond: number): void {
    this.#limit.bytesPerMs = bytesPerSecond / 1_000
  }

  close(): void {
    this.#closed = true
    for (const channel of this.#channels.values()) this.disconnect(channel)
  }

  wireBytes(): number {
    let bytes = 0
    for (const channel of this.#channels.values()) bytes += this.#bytesOf(channel)
    return bytes
  }

  /** Returns the traffic with each peer, leaving out peers without any traffic. */
  byPeer(): Report['links'][number][] {
    return [...this.#channels.values()].flatMap((channel) => {
      const wireBytes = this.#bytesOf(channel)
      return wireBytes === 0 ? [] : [{ peer: channel.peer, isSameSite: channel.isSameSite, wireBytes }]
    })
  }

  #bytesOf({ peer, conversation }: SourceChannel): number {
    return (this.#closedBytes.get(peer) ?? 0) + (conversation?.wireBytes() ?? 0)
  }

  /** Resets the reconnect backoff of a source that has sent a valid chunk. */
  resetBackoff(channel: SourceChannel): void {
    channel.pauses.reset()
  }

  #dial(channel: SourceChannel): void {
    channel.isOpening = true
    channel.calledMs = this.#ports.clock.nowMs()
    this.#ports.transport.open(channel.peer, PROTOCOL, (outcome) => {
      channel.isOpening = false
      if (!outcome.ok) return this.#retryLater(channel)
      if (this.#closed) return outcome.value.close()
      outcome.value.limit(this.#limit)
      channel.conversation = new Conversation(outcome.value, (event) => this.#received(channel, event))
      this.#opened(channel)
    })
  }

  #retryLater(channel: SourceChannel): void {
    channel.retryAtMs = this.#ports.clock.nowMs() + channel.pauses.next()
  }
}
