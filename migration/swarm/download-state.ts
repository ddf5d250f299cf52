/**
 * The books of one download: which chunks this peer has, which sources hold the others, and which are requested. The
 * picker decides; this file only keeps the counts in step.
 */
import type { Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { DOWNLOAD_BYTES_MAX } from '../../protocols/limits.ts'
import { hashOf } from '../../protocols/rendezvous.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'
import { type Meter, startMeter } from './progress.ts'
import { type Request, addCandidate, type Source } from './source.ts'

export const HERE = 0
export const NEEDED = 1
export const WRITING = 2

type LocalDownloader = {
  readonly hash: number
  readonly sinceMs: number
  /** It fetches its share: it is a source that is not late, or will soon be one. */
  isActive: boolean
}

/**
 * Takes five bytes for each chunk of the image (20 MiB for a terabyte), two bits, and another for each chunk in each of at most
 * SOURCES_MAX sources (another 16 MiB).
 */
export type DownloadState = {
  readonly bytes: number
  readonly chunkBytes: number
  readonly chunks: number
  readonly dice: Dice
  /** HERE, NEEDED or WRITING for each chunk. */
  readonly state: Uint8Array
  /** Open requests for each chunk, at sources that are not late and at late ones. */
  readonly due: Uint8Array
  readonly overdue: Uint8Array
  /** Needed chunks that are not requested from any source. */
  free: number
  /** Number of sources that hold each chunk; and of those in this site that are relied on. */
  readonly holders: Uint8Array
  readonly siteHolders: Uint8Array
  /** In the order in which they get requests: this site's first. */
  readonly sources: Source[]
  needed: number
  requested: number
  writingBytes: number
  /** For chunks that are requested, or wait for the disk; set by the shell. */
  bytesMax: number
  endgames: number
  /** Chunks that came from other sites. */
  remoteFrames: number
  progressMs: number
  /** One bit for each chunk that any source has offered. */
  readonly offered: Uint8Array
  /** When a chunk was stored last. */
  storedMs: number
  /** Peers that have been sources before: the chunks they report are no progress. */
  readonly knownPeers: Set<PeerId>
  /** Rendezvous hash of this peer's id. */
  readonly selfHash: number
  /** Other peers of this site that download the same image. */
  readonly localDownloaders: Map<PeerId, LocalDownloader>
  /** One bit for each chunk that must come whole, because fetching it by blocks failed. */
  readonly wholeOnly: Uint8Array
  /** Downloaders of this site fetch different chunks from other sites. Suspended while nothing arrives. */
  dividesWork: boolean
  /** When data arrived last, part of a chunk included. */
  lastDataMs: number
  /** The longest recent time from a request to its chunk. */
  slowestMs: number
  readonly meter: Meter
}

/** `needed`: the chunks to fetch, each content once; the rest of the image is here. */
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
    meter: startMeter(image.bytes, nowMs),
  }
  for (const index of needed) {
    download.state[index] = NEEDED
    download.free++
    download.needed++
    download.meter.dedupBytes += lengthOf(download, index)
  }
  return download
}

/** A source reports that it holds a chunk. */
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

/** A chunk without a request is a candidate again at every source that holds it. */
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

/** Counts a source of this site in or out as a holder. */
export function countSiteHolder(download: DownloadState, source: Source, by: 1 | -1): void {
  reopenMetered(download)
  if (!source.isSameSite) return
  for (let index = 0; index < download.chunks; index++) {
    if (!isSet(source.have, index)) continue
    if (by === 1) count(download.siteHolders, index, 1)
    else removeSiteHolder(download, index)
  }
}

/** With no holder left in this site, sources of other sites may be asked for the chunk. */
function removeSiteHolder(download: DownloadState, index: number): void {
  count(download.siteHolders, index, -1)
  if (download.siteHolders[index] === 0) reopenSources(download)
}

/** Chunks that could not be requested before may be requested now. */
export const reopenSources = ({ sources }: DownloadState): void => {
  for (const source of sources) source.isExhausted = false
}

/** Chunks that were left to another source may fall to metered ones. */
function reopenMetered({ sources }: DownloadState): void {
  for (const source of sources) if (source.isMetered) source.isExhausted = false
}

/** Expected size of a frame: the average so far, but at least a quarter of a chunk. */
export function frameBytesOf({ meter, chunkBytes }: DownloadState): number {
  if (meter.frames === 0) return chunkBytes
  return Math.max(chunkBytes / 4, meter.receivedBytes / meter.frames)
}

export const lengthOf = ({ bytes, chunkBytes }: DownloadState, index: number): number =>
  Math.min(chunkBytes, bytes - index * chunkBytes)

/** Applies a change to a chunk's state or requests, and keeps `free` correct. */
export function updateChunk(download: DownloadState, index: number, change: () => void): void {
  const before = isFree(download, index)
  change()
  download.free += Number(isFree(download, index)) - Number(before)
}

const isFree = ({ state, due, overdue }: DownloadState, index: number): boolean =>
  state[index] === NEEDED && due[index] === 0 && overdue[index] === 0

/** A request is made (`to` only), changes its status, or ends (`from` only). */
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
