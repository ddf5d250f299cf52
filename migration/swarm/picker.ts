/**
 * Decides which chunk of a download to request from which source. Pure: time comes in events, randomness from `dice`.
 *
 *   needed ──want──▶ requested ──piece──▶ writing ──stored──▶ here
 *     ▲                  │                   │
 *     └─ late, lack, source lost             └─ corrupt: its source is banned, the chunk is needed again
 *
 * The rarest chunks are requested first (chunk-choice.ts). Peers of one site that download the same image divide the
 * chunks that only other sites have. A source of another site is not asked for a chunk that a source of this site
 * holds. A source that is silent for too long is late: it gets no more requests, and its chunks may be requested from
 * other sources, once every chunk is requested or the source has been late for WRITTEN_OFF_MS. In the endgame, when
 * every chunk is requested, an idle source may be asked for a chunk that another source would take twice as long to
 * send.
 *
 * If a guest already runs on the image, its reads decide the order instead (read-order.ts).
 *
 * A chunk may also be assembled from blocks (decision 13): it is handed to block-fetch.ts and not requested whole until
 * that hands it back. The same rules choose its source.
 *
 *   needed ──fetch-blocks──▶ by blocks ──assembled──▶ writing
 *     ▲                          └─ returned, or its source is lost: needed again, as a whole if blocks failed
 *
 * Invariants: a chunk that is here is never requested; chunks that are requested and not yet stored stay under
 * `bytesMax` (counted in frames of average size); progress never goes back.
 *
 * Long: one state machine, whose rules use the same counts.
 */
import type { PeerId } from '../../protocols/ids.ts'
import {
  BLOCK_WORK_MS,
  NO_SOURCE_MS,
  REQUESTS_PER_SOURCE_MAX,
  SOURCE_SILENT_MS,
  SOURCES_MAX,
} from '../../protocols/limits.ts'
import { hashOf } from '../../protocols/rendezvous.ts'
import { isSet } from '../../protocols/swarm/have-map.ts'
import { chunkLength } from '../../storage/images/manifest.ts'
import { endgame, fasterSources, rarest } from './chunk-choice.ts'
import { takeForBlocks, returnChunks, removeFromBlocks } from './block-chunks.ts'
import {
  count,
  type DownloadState,
  removeHolder,
  frameBytesOf,
  addHolder,
  HERE,
  reopenSources,
  countSiteHolder,
  NEEDED,
  relist,
  changeStatus,
  updateChunk,
  WRITING,
} from './download-state.ts'
import { addMiss, budgetWithin, missedFor, nextInOrder } from './read-order.ts'
import {
  type Request,
  addRequest,
  budgetOf,
  recordDelivery,
  isOvertaken,
  newSource,
  oldestRequestMs,
  silenceLimitMs,
  type Source,
} from './source.ts'

/** After this long a late source is written off: its chunks count as never requested. */
const WRITTEN_OFF_MS = 1_000
/**
 * The time allowed for the first chunk. It is long, because that chunk waits for connections and for the first chunks
 * of every other downloader.
 */
const FIRST_CHUNK_MS = 4_000
/** The factor by which `slowestMs`, the longest recent request time, decays with each chunk that arrives. */
const SLOWEST_DECAY = 0.98
/**
 * The largest batch of requests for which the picker waits before it sends. It never waits for more than an eighth of
 * the source's request budget.
 */
const REQUEST_BATCH_MAX = 16

export type Event =
  /** A new source has answered. `rttMs` is the round-trip time of its first answer. */
  | {
      readonly kind: 'source'
      readonly peer: PeerId
      readonly isSameSite: boolean
      readonly rttMs: number
      readonly isMetered?: boolean
    }
  /** A section of a source's chunk map. Bit i of `bits` is set if the source holds chunk `from + i`. */
  | {
      readonly kind: 'have'
      readonly peer: PeerId
      readonly from: number
      readonly count: number
      readonly bits: Uint8Array
      /** Whether the source super-seeds, which means that it announces each chunk to only one peer of a site. */
      readonly superSeeds?: boolean
    }
  | { readonly kind: 'have-more'; readonly peer: PeerId; readonly indexes: readonly number[] }
  | { readonly kind: 'piece'; readonly peer: PeerId; readonly index: number; readonly bytes: number }
  | { readonly kind: 'lack'; readonly peer: PeerId; readonly index: number }
  | { readonly kind: 'lost'; readonly peer: PeerId }
  /** A peer of this site starts or ends its download of the same image. */
  | { readonly kind: 'local-downloader'; readonly peer: PeerId; readonly isActive: boolean }
  /** A chunk was written to the store. `wireBytes` is the traffic for the chunk if it was assembled from blocks. */
  | {
      readonly kind: 'stored'
      readonly index: number
      readonly bytes: number
      readonly wireBytes?: number
    }
  | { readonly kind: 'corrupt'; readonly peer: PeerId; readonly index: number; readonly bytes: number }
  /**
   * Sets how many chunks may be fetched by blocks from this source at once. With 0, the chunks in progress come back in
   * a `returned` event.
   */
  | { readonly kind: 'block-capacity'; readonly peer: PeerId; readonly chunks: number }
  /** A chunk was assembled from blocks and verified; `bytes` is the size of its frame. */
  | { readonly kind: 'assembled'; readonly peer: PeerId; readonly index: number; readonly bytes: number }
  | {
      readonly kind: 'returned'
      readonly peer: PeerId
      readonly indexes: readonly number[]
      /** Whether the chunks that are returned to the picker must be fetched whole, and not block by block. */
      readonly wholeOnly: boolean
    }
  /** Chunks that are fetched from this source by blocks are being worked on, at either end. */
  | { readonly kind: 'advanced'; readonly peer: PeerId }
  /** A guest waits for these chunks. */
  | { readonly kind: 'missed'; readonly indexes: readonly number[] }
  /** The periodic timer. `receivingFrom` has the sources that sent a part of a chunk since the last tick. */
  | { readonly kind: 'tick'; readonly receivingFrom?: ReadonlySet<PeerId> }

export type Effect =
  /** Fetch these chunks from this source by blocks. */
  | { readonly kind: 'fetch-blocks'; readonly peer: PeerId; readonly indexes: number[] }
  | { readonly kind: 'want' | 'cancel'; readonly peer: PeerId; readonly indexes: number[] }
  /** Store the frame that came with the event. */
  | { readonly kind: 'write'; readonly peer: PeerId; readonly index: number; readonly bytes: number }
  /**
   * Close the source's channel: it sent a corrupt chunk, or did not send what it was asked for. The picker has removed
   * it already.
   */
  | { readonly kind: 'ban' | 'drop'; readonly peer: PeerId; readonly index: number }
  | { readonly kind: 'complete' }
  /** No known source has sent anything for NO_SOURCE_MS. */
  | { readonly kind: 'starved'; readonly missing: number }

/** Advances `download` by one event; returns what the driver must now do, in order. */
export function step(download: DownloadState, event: Event, nowMs: number): Effect[] {
  const effects: Effect[] = []
  const { free } = download
  apply(download, event, nowMs, effects)
  if (download.needed === 0) return [...effects, { kind: 'complete' }]
  for (const source of download.sources) requestChunks(download, source, nowMs, effects)
  if (free === 0 || download.free > 0) return effects
  // Every chunk is requested now, so overdue chunks may be requested again and the endgame begins.
  reopenSources(download)
  for (const source of download.sources) requestChunks(download, source, nowMs, effects)
  return effects
}

function apply(download: DownloadState, event: Event, nowMs: number, effects: Effect[]): void {
  if (event.kind === 'tick') {
    if (event.receivingFrom !== undefined) noteArrivingData(download, event.receivingFrom, nowMs)
    return checkTimeouts(download, nowMs, effects)
  }
  if (event.kind === 'stored') return finishWrite(download, event, nowMs)
  if (event.kind === 'missed') {
    const { order } = download
    if (order !== undefined) for (const index of event.indexes) addMiss(download, order, index, nowMs)
    return
  }
  if (event.kind === 'source')
    return addSource(
      download,
      newSource(event.peer, event.isSameSite, download.chunks, event.rttMs, event.isMetered),
    )

  if (event.kind === 'local-downloader')
    return setLocalDownloader(download, event.peer, event.isActive, nowMs)
  if (event.kind === 'corrupt') {
    download.writingBytes -= event.bytes
    updateChunk(download, event.index, () => (download.state[event.index] = NEEDED))
    relist(download, event.index)
    effects.push({ kind: 'ban', peer: event.peer, index: event.index })
  }
  const source = download.sources.find(({ peer }) => peer === event.peer)
  if (source === undefined) return
  switch (event.kind) {
    case 'have':
      source.superSeeds ||= event.superSeeds === true
      for (let i = 0; i < event.count; i++)
        if (isSet(event.bits, i)) addHolder(download, source, event.from + i, nowMs)
      return
    case 'have-more':
      for (const index of event.indexes) addHolder(download, source, index, nowMs)
      return
    case 'piece':
      return receive(download, source, event.index, event.bytes, nowMs, effects)
    case 'lack':
      removeHolder(download, source, event.index)
      return cancelRequest(download, source, event.index)
    case 'block-capacity':
      source.blockCapacity = event.chunks
      source.isExhausted = false
      return
    case 'returned':
      return returnChunks(download, source, event.indexes, event.wholeOnly)
    case 'advanced':
      // Work on assembling chunks from blocks counts as progress for at most BLOCK_WORK_MS, so a source that answers
      // but never delivers delays the download's failure only by minutes.
      if (source.byBlocks.size > 0 && nowMs - download.storedMs < BLOCK_WORK_MS) download.progressMs = nowMs
      return
    case 'assembled':
      return takeAssembled(download, source, event.index, event.bytes, nowMs, effects)
    case 'corrupt':
    case 'lost':
      return removeSource(download, source)
  }
}

function addSource(download: DownloadState, source: Source): void {
  if (download.sources.length >= SOURCES_MAX) return
  // A reconnected source's chunks count as progress only if no source has offered them before. Otherwise a source that
  // keeps reconnecting and never sends would keep the download alive.
  source.countsAsProgress = !download.knownPeers.has(source.peer)
  download.knownPeers.add(source.peer)
  setActive(download, source.peer, true)
  if (source.isSameSite) download.sources.unshift(source)
  else download.sources.push(source)
}

function setLocalDownloader(download: DownloadState, peer: PeerId, isActive: boolean, nowMs: number): void {
  const { localDownloaders } = download
  if (!isActive) localDownloaders.delete(peer)
  else if (localDownloaders.size < SOURCES_MAX && !localDownloaders.has(peer))
    localDownloaders.set(peer, { hash: hashOf(peer), sinceMs: nowMs, isActive: true })
  reopenSources(download)
}

/** Records whether a downloader of this site fetches its share of the chunks that only other sites have. */
function setActive(download: DownloadState, peer: PeerId, isActive: boolean): void {
  const found = download.localDownloaders.get(peer)
  if (found === undefined || found.isActive === isActive) return
  found.isActive = isActive
  reopenSources(download)
}

function receive(
  download: DownloadState,
  source: Source,
  index: number,
  bytes: number,
  nowMs: number,
  effects: Effect[],
): void {
  const { meter } = download
  const request = recordDelivery(source, index, bytes, nowMs)
  if (request !== undefined) {
    download.requested--
    download.slowestMs = Math.max(nowMs - request.atMs, download.slowestMs * SLOWEST_DECAY)
    changeStatus(download, index, request.status, 'off')
  }
  if (source.lateSinceMs !== undefined) resumeSource(download, source)
  download.lastDataMs = nowMs
  meter.receivedBytes += bytes
  meter.frames++
  if (!source.isSameSite) download.remoteFrames++
  if (download.state[index] !== NEEDED) {
    meter.duplicateBytes += bytes
    return
  }
  startWrite(download, source, index, bytes, effects)
}

function takeAssembled(
  download: DownloadState,
  source: Source,
  index: number,
  bytes: number,
  nowMs: number,
  effects: Effect[],
): void {
  if (!removeFromBlocks(download, source, index) || download.state[index] !== NEEDED) return
  download.lastDataMs = nowMs
  startWrite(download, source, index, bytes, effects)
}

function startWrite(
  download: DownloadState,
  source: Source,
  index: number,
  bytes: number,
  effects: Effect[],
): void {
  updateChunk(download, index, () => (download.state[index] = WRITING))
  download.writingBytes += bytes
  effects.push({ kind: 'write', peer: source.peer, index, bytes })
  for (const other of download.sources) {
    if (!other.requests.has(index)) continue
    cancelRequest(download, other, index)
    effects.push({ kind: 'cancel', peer: other.peer, indexes: [index] })
  }
}

function finishWrite(
  download: DownloadState,
  { index, bytes, wireBytes = bytes }: Extract<Event, { kind: 'stored' }>,
  nowMs: number,
): void {
  download.state[index] = HERE
  download.needed--
  download.writingBytes -= bytes
  download.progressMs = nowMs
  download.storedMs = nowMs
  download.meter.compressedBytes += wireBytes
  download.order?.missed.delete(index)
  // A repeated chunk is counted once, when the chunk with the same content arrives.
  if (download.order?.repeated.delete(index) !== true)
    download.meter.fetchedBytes += chunkLength(download, index)
}

function removeSource(download: DownloadState, source: Source): void {
  if (source.isReliedOn) countSiteHolder(download, source, -1)
  download.sources.splice(download.sources.indexOf(source), 1)
  setActive(download, source.peer, false)
  for (let index = 0; index < download.chunks; index++)
    if (isSet(source.have, index)) count(download.holders, index, -1)
  for (const index of source.requests.keys()) cancelRequest(download, source, index)
  returnChunks(download, source, [...source.byBlocks], false)
}

/**
 * Records activity for the sources that are in the middle of sending a large chunk, so that they do not count as
 * silent.
 */
function noteArrivingData(download: DownloadState, receivingFrom: ReadonlySet<PeerId>, nowMs: number): void {
  for (const source of download.sources) {
    if (source.requests.size === 0 || !receivingFrom.has(source.peer)) continue
    source.partialDataMs = nowMs
    download.lastDataMs = nowMs
    download.progressMs = nowMs
    if (source.lateSinceMs !== undefined) resumeSource(download, source)
  }
}

/** Marks silent sources as late, and makes their chunks available to other sources. */
function checkTimeouts(download: DownloadState, nowMs: number, effects: Effect[]): void {
  // Chunks of which only the missing blocks are fetched get a longer timeout. They take longer to start than whole
  // chunks, and block-fetch.ts has a timeout of its own.
  const minMs = download.remoteFrames === 0 ? FIRST_CHUNK_MS : WRITTEN_OFF_MS
  // A request of another peer of this site may take as long as a request of this peer.
  const timeoutMs = Math.max(minMs, download.slowestMs)
  const dividesWork =
    nowMs - download.lastDataMs <= timeoutMs || download.sources.some(({ byBlocks }) => byBlocks.size > 0)
  if (dividesWork !== download.dividesWork) reopenSources(download)
  download.dividesWork = dividesWork
  for (const [peer, { sinceMs }] of download.localDownloaders)
    if (nowMs - sinceMs > FIRST_CHUNK_MS && !download.sources.some((source) => source.peer === peer))
      setActive(download, peer, false)
  const frameBytes = frameBytesOf(download)
  for (const source of download.sources.slice()) {
    if (source.lateSinceMs === undefined) checkSilence(download, source, frameBytes, nowMs)
    // A source of this site that only waits for its CPU looks dead. Taking over its chunks at once would send them
    // twice between sites.
    if (source.isReliedOn && isWrittenOff(download, source, nowMs)) setReliedOn(download, source, false)
    if (source.lateSinceMs === undefined) continue
    if (source.requests.size === 0 && nowMs >= source.probeAtMs) resumeSource(download, source)
    else if (source.requests.size > 0 && nowMs - source.lateSinceMs > SOURCE_SILENT_MS) {
      effects.push({ kind: 'drop', peer: source.peer, index: 0 })
      removeSource(download, source)
    } else if (nowMs - source.lateSinceMs > WRITTEN_OFF_MS)
      for (const [index, request] of source.requests) releaseRequest(download, index, request, 'off')
  }
  if (download.writingBytes === 0 && nowMs - download.progressMs >= NO_SOURCE_MS)
    effects.push({ kind: 'starved', missing: download.needed })
}

/**
 * Returns whether to stop relying on a late source: it has been late for too long, or no other source has anything to
 * send meanwhile.
 */
function isWrittenOff({ sources }: DownloadState, { lateSinceMs }: Source, nowMs: number): boolean {
  if (lateSinceMs === undefined) return false
  if (nowMs - lateSinceMs > WRITTEN_OFF_MS) return true
  return sources.every((other) => other.lateSinceMs !== undefined || other.requests.size === 0)
}

/**
 * Sets whether this download relies on a source to supply the chunks that the source holds and, if the source is at
 * this site, to fetch its share of the chunks from other sites.
 */
function setReliedOn(download: DownloadState, source: Source, isReliedOn: boolean): void {
  source.isReliedOn = isReliedOn
  countSiteHolder(download, source, isReliedOn ? 1 : -1)
  setActive(download, source.peer, isReliedOn)
}

function checkSilence(download: DownloadState, source: Source, frameBytes: number, nowMs: number): void {
  if (source.requests.size === 0) return
  const lastDataMs = Math.max(source.deliveredAtMs, source.partialDataMs, oldestRequestMs(source, nowMs))
  // A source that has sent nothing yet may take as long as the slowest request so far.
  const firstMs = source.bytesPerMs === 0 ? download.slowestMs : 0
  if (nowMs - lastDataMs > Math.max(silenceLimitMs(source, frameBytes), firstMs)) {
    source.lateSinceMs = nowMs
    source.isOnProbation = true
    source.probeAtMs = nowMs + NO_SOURCE_MS / 10
    for (const [index, request] of source.requests) releaseRequest(download, index, request, 'overdue')
    return
  }
  // Requests are in order, so the search for lost requests ends at the first one that later answers have not overtaken.
  for (const [index, request] of source.requests) {
    if (!isOvertaken(source, request)) return
    releaseRequest(download, index, request, 'off')
  }
}

function releaseRequest(
  download: DownloadState,
  index: number,
  request: Request,
  status: 'overdue' | 'off',
): void {
  if (request.status === status || request.status === 'off') return
  changeStatus(download, index, request.status, status)
  request.status = status
  relist(download, index)
}

/** Reinstates a late source that has sent something or gets another try. Its open requests count as due again. */
function resumeSource(download: DownloadState, source: Source): void {
  source.lateSinceMs = undefined
  source.isExhausted = false
  if (!source.isReliedOn) setReliedOn(download, source, true)
  for (const [index, request] of source.requests) {
    changeStatus(download, index, request.status, 'due')
    request.status = 'due'
  }
}

function cancelRequest(download: DownloadState, source: Source, index: number): void {
  const request = source.requests.get(index)
  if (request === undefined) return
  source.requests.delete(index)
  download.requested--
  changeStatus(download, index, request.status, 'off')
  relist(download, index)
}

// Picking ----------------------------------------------------------------------------------------------------------

function requestChunks(download: DownloadState, source: Source, nowMs: number, effects: Effect[]): void {
  if (source.lateSinceMs !== undefined) return
  const byBlocks = takeForBlocks(download, source)
  if (byBlocks.length > 0) effects.push({ kind: 'fetch-blocks', peer: source.peer, indexes: byBlocks })
  const frameBytes = frameBytesOf(download)
  const budget = budgetOf(source, frameBytes)
  const { order } = download
  const indexes: number[] = []
  const request = (index: number): void => {
    addRequest(source, index, budget, nowMs)
    download.requested++
    changeStatus(download, index, 'off', 'due')
    indexes.push(index)
  }
  const roomWithin = (requestsMax: number): number =>
    Math.min(
      requestsMax - source.requests.size,
      Math.floor((download.bytesMax - download.writingBytes) / frameBytes) - download.requested,
    )
  if (order !== undefined && order.missed.size > 0)
    for (const index of missedFor(download, order, source))
      if (roomWithin(REQUESTS_PER_SOURCE_MAX) > 0) request(index)
  const allowed = order === undefined ? budget : budgetWithin(order, source, frameBytes, nowMs)
  // A message for each chunk would cost a tenth of the CPU of a fast link, so requests are collected.
  const isWorthwhile = roomWithin(allowed) >= Math.min(REQUEST_BATCH_MAX, Math.floor(allowed / 8))
  const count = indexes.length + (isWorthwhile ? roomWithin(allowed) : 0)
  while (indexes.length < count) {
    const faster = source.isExhausted ? [] : fasterSources(download, source)
    const index = source.isExhausted
      ? endgame(download, source, frameBytes)
      : ((order && faster.length === 0 ? nextInOrder(download, order, source) : undefined) ??
        rarest(download, source, faster))
    if (index === undefined) {
      // The source is not marked as exhausted while chunks are left to faster sources, because it may still have to
      // send them.
      if (source.isExhausted || faster.length > 0) break
      source.isExhausted = true
      continue
    }
    request(index)
  }
  if (indexes.length > 0) effects.push({ kind: 'want', peer: source.peer, indexes })
}
