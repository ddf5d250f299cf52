/**
 * The state of one download: which chunks this peer has, which sources hold the others, and which are requested. The
 * picker decides; this file only keeps the counts consistent.
 */
import type { Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { DOWNLOAD_BYTES_MAX } from '../../protocols/limits.ts'
import { hashOf } from '../../protocols/rendezvous.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'
import { chunkLength } from '../../storage/images/manifest.ts'
import { type Meter, startMeter } from './progress.ts'
import type { ReadOrder } from './read-order.ts'
import { type Request, addCandidate, type Source } from './source.ts'

export const HERE = 0
export const NEEDED = 1
export const WRITING = 2

type LocalDownloader = {
  readonly hash: number
  readonly sinceMs: number
  /**
   * Whether the peer is expected to fetch its share of the chunks that only other sites have: it is a source that is
   * not late, or will soon become a source.
   */
  isActive: boolean
}

/**
 * The state of one download. It takes five bytes and two bits for each chunk of the image (20 MiB for a terabyte). Each
 * of at most SOURCES_MAX sources adds one bit for each chunk (another 16 MiB).
 */
export type DownloadState = {
  readonly bytes: number
  readonly chunkBytes: number
  readonly chunks: number
  readonly dice: Dice
  /** HERE, NEEDED or WRITING for each chunk. */
  readonly state: Uint8Array
  /**
   * The number of open requests for each chunk at sources that are not late (silent for too long). `overdue` counts the
   * requests at late sources.
   */
  readonly due: Uint8Array
  readonly overdue: Uint8Array
  /** The number of needed chunks that are not requested from any source. */
  free: number
  /** The number of sources that hold each chunk. `siteHolders` counts only the reliable sources at this site. */
  readonly holders: Uint8Array
  readonly siteHolders: Uint8Array
  /** The sources, in the order in which they get requests. Sources at this site come first. */
  readonly sources: Source[]
  needed: number
  requested: number
  writingBytes: number
  /** The memory limit for chunks that are requested or wait to be written. download.ts sets it. */
  bytesMax: number
  endgames: number
  /** The number of chunks that came from other sites. */
  remoteFrames: number
  progressMs: number
  /** One bit for each chunk that any source has offered. */
  readonly offered: Uint8Array
  /** When a chunk was stored last. */
  storedMs: number
  /** The peers that have been sources before. If they announce the same chunks again, that does not count as progress. */
  readonly knownPeers: Set<PeerId>
  /** Rendezvous hash of this peer's id. */
  readonly selfHash: number
  /** Other peers of this site that download the same image. */
  readonly localDownloaders: Map<PeerId, LocalDownloader>
  /** One bit for each chunk that must come whole, because fetching it by blocks failed. */
  readonly wholeOnly: Uint8Array
  /**
   * Whether the downloaders at this site divide the chunks from other sites among themselves. The division is suspended
   * while nothing arrives.
   */
  dividesWork: boolean
  /** When data last arrived, even if it was only a part of a chunk. */
  lastDataMs: number
  /** The longest recent time from a request to its chunk. */
  slowestMs: number
  /** The order of the chunks, if a guest already runs on the image. */
  order?: ReadOrder
  readonly meter: Meter
}

/**
 * Creates the state of a download. `needed` lists the chunks to fetch, without duplicates of content. All other chunks
 * count as held.
 */
export function startDownload(
  image: { readonly bytes: number; readonly chunkBytes: number },
  needed: Iterable<number>,
  dice: Dice,
  nowMs: number,
  self: PeerId = '',
): DownloadState {
  const chunks = Math.ceil(image.bytes / image.chunkBytes)
  const download: DownloadState = {
    ...image,
    chunks,
    dice,
    state: new Uint8Array(chunks),
    due: new Uint8Array(chunks),
    free: 0,
    overdue: new Uint8Array(chunks),
    holders: new Uint8Array(chunks),
    siteHolders: new Uint8Array(chunks),
    sources: [],
    needed: 0,
    requested: 0,
    writingBytes: 0,
    bytesMax: DOWNLOAD_BYTES_MAX,
    endgames: 0,
    remoteFrames: 0,
    progressMs: nowMs,
    offered: new Uint8Array(Math.ceil(chunks / 8)),
    storedMs: nowMs,
    knownPeers: new Set(),
    selfHash: hashOf(self),
    localDownloaders: new Map(),
    wholeOnly: new Uint8Array(Math.ceil(chunks / 8)),
    dividesWork: true,
    lastDataMs: nowMs,
    slowestMs: 0,
    meter: startMeter(image.bytes),
  }
  for (const index of needed) {
    download.state[index] = NEEDED
    download.free++
    download.needed++
    download.meter.dedupBytes += chunkLength(download, index)
  }
  return download
}

/** Records that a source holds a chunk. */
export function addHolder(download: DownloadState, source: Source, index: number, nowMs: number): void {
  if (index >= download.chunks || isSet(source.have, index)) return
  set(source.have, index)
  count(download.holders, index, 1)
  if (source.isSameSite && source.isReliedOn) count(download.siteHolders, index, 1)
  if (download.state[index] === HERE) return
  addCandidate(source, index)
  if (source.countsAsProgress || !isSet(download.offered, index)) download.progressMs = nowMs
  set(download.offered, index)
}

/** Makes a needed chunk a candidate again at every source that holds it, unless a request for it is still due. */
export function relist(download: DownloadState, index: number): void {
  if (download.state[index] !== NEEDED || download.due[index] !== 0) return
  for (const source of download.sources) {
    if (isSet(source.have, index)) addCandidate(source, index)
  }
}

export function removeHolder(download: DownloadState, source: Source, index: number): void {
  if (index >= download.chunks || !isSet(source.have, index)) return
  source.have[index >> 3] = (source.have[index >> 3] as number) & ~(0x80 >> (index & 7))
  count(download.holders, index, -1)
  if (source.isSameSite && source.isReliedOn) removeSiteHolder(download, index)
  else reopenMetered(download)
}

/** Adds a same-site source to the counts in `siteHolders` (`by` is 1), or removes it (`by` is -1). */
export function countSiteHolder(download: DownloadState, source: Source, by: 1 | -1): void {
  reopenMetered(download)
  if (!source.isSameSite) return
  for (let index = 0; index < download.chunks; index++) {
    if (!isSet(source.have, index)) continue
    if (by === 1) count(download.siteHolders, index, 1)
    else removeSiteHolder(download, index)
  }
}

/** Counts one holder less at this site. When none is left, sources at other sites may be asked for the chunk. */
function removeSiteHolder(download: DownloadState, index: number): void {
  count(download.siteHolders, index, -1)
  if (download.siteHolders[index] === 0) reopenSources(download)
}

/** Makes the picker examine all sources again, because more chunks may have become requestable. */
export const reopenSources = ({ sources }: DownloadState): void => {
  for (const source of sources) source.isExhausted = false
}

/**
 * Makes the picker examine metered sources again, because they may have to send chunks that were left to another
 * source.
 */
function reopenMetered({ sources }: DownloadState): void {
  for (const source of sources) if (source.isMetered) source.isExhausted = false
}

/** Expected size of a frame: the average so far, but at least a quarter of a chunk. */
export function frameBytesOf({ meter, chunkBytes }: DownloadState): number {
  if (meter.frames === 0) return chunkBytes
  return Math.max(chunkBytes / 4, meter.receivedBytes / meter.frames)
}

/** Applies a change to a chunk's state or requests, and keeps `free` correct. */
export function updateChunk(download: DownloadState, index: number, change: () => void): void {
  const before = isFree(download, index)
  change()
  download.free += Number(isFree(download, index)) - Number(before)
}

export const isFree = ({ state, due, overdue }: DownloadState, index: number): boolean =>
  state[index] === NEEDED && due[index] === 0 && overdue[index] === 0

/**
 * Updates a chunk's request counts when a request changes its status. `from` is `off` for a new request, and `to` is
 * `off` for a request that ends.
 */
export function changeStatus(
  download: DownloadState,
  index: number,
  from: Request['status'],
  to: Request['status'],
): void {
  updateChunk(download, index, () => {
    if (from !== 'off') count(download[from], index, -1)
    if (to !== 'off') count(download[to], index, 1)
  })
}

export const count = (of: Uint8Array, index: number, by: number): void => {
  of[index] = (of[index] as number) + by
}
