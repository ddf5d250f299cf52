/**
 * Chooses the next chunk to request from a source.
 *
 * It picks the rarest chunk in a sample of candidates that starts at a random position. So a pick costs the same in an
 * image of any size, and peers that start together request different chunks.
 */
import { isSet } from '../../protocols/swarm/have-map.ts'
import { type DownloadState, NEEDED } from './download-state.ts'
import { isInShare } from './chunk-shares.ts'
import { expectedMs, type Source, refillCandidates } from './source.ts'

/**
 * The number of candidate chunks in the sample from which the rarest is requested. With 256 the pick is among the
 * rarest half percent, and takes microseconds.
 */
const SAMPLE_SIZE = 256
/** Share of the chunks from other sites that the endgame may request twice. */
const ENDGAME_SHARE = 0.005

/**
 * Returns the rarest chunk to request from the source. Chunks that one of the `faster` sources holds are left to that
 * source (see `fasterSources`).
 */
export function rarest(
  download: DownloadState,
  source: Source,
  faster: readonly Source[] = fasterSources(download, source),
): number | undefined {
  let best = rarestCandidate(download, source, faster)
  // A large image does not fit the list of candidates: go through all of its chunks before giving up.
  for (let seen = 0; best === undefined && source.hasUnlisted && seen <= download.chunks;) {
    seen += Math.max(1, source.candidates.length)
    refillCandidates(
      source,
      download.chunks,
      (index) => download.state[index] === NEEDED && download.due[index] === 0,
    )
    best = rarestCandidate(download, source, faster)
  }
  return best
}

function rarestCandidate(
  download: DownloadState,
  source: Source,
  faster: readonly Source[],
): number | undefined {
  const { state, due, overdue, holders, free } = download
  const list = source.candidates
  let best: number | undefined
  let at = Math.floor(download.dice() * list.length)
  // A candidate chunk that is dropped is replaced by the last one in the list, which may have been examined already. So
  // the loop counts only the candidates that are kept.
  for (let left = list.length, seen = 0; left > 0 && list.length > 0 && seen < SAMPLE_SIZE;) {
    if (at >= list.length) at = 0
    const index = list[at] as number
    if (state[index] !== NEEDED || due[index] !== 0 || !isSet(source.have, index)) {
      const last = list.pop() as number
      if (at < list.length) list[at] = last
      continue
    }
    at++
    left--
    // This source sends only the missing blocks of chunks. A whole chunk is requested from it only if fetching the
    // chunk's blocks has failed.
    if (source.blockCapacity > 0 && !isSet(download.wholeOnly, index)) continue
    // An overdue chunk may still arrive, so chunks without any request go first.
    if (overdue[index] !== 0 && free > 0) continue
    if (source.requests.has(index) || !mayRequest(download, source, index)) continue
    // A chunk is left to a faster source only if that source may be asked for it. Otherwise neither source would send
    // it.
    if (faster.some((other) => isSet(other.have, index) && mayRequest(download, other, index))) continue
    seen++
    if (best === undefined || (holders[index] as number) < (holders[best] as number)) best = index
  }
  return best
}

/**
 * Returns the sources to which a slow source leaves its chunks near the end of a download. That is when all sources
 * together would finish before the slow source had sent one more chunk. Each returned source needs less than half the
 * slow source's time.
 */
export function fasterSources({ sources, needed, chunkBytes }: DownloadState, source: Source): Source[] {
  const ownMs = expectedMs(source, chunkBytes)
  const perMs = sources.reduce((sum, { bytesPerMs }) => sum + bytesPerMs, 0)
  if (ownMs === undefined || (needed * chunkBytes) / perMs > ownMs) return []
  return sources.filter((other) => {
    const otherMs = other.lateSinceMs === undefined ? expectedMs(other, chunkBytes) : undefined
    return other !== source && otherMs !== undefined && otherMs < ownMs / 2
  })
}

/**
 * Returns whether the source may be asked for the chunk. A source of another site is not asked for a chunk that this
 * site holds, nor for a chunk in another local downloader's share. A metered source is not asked for a chunk that an
 * unmetered source holds.
 */
export const mayRequest = (download: DownloadState, source: Source, index: number): boolean =>
  source.isSameSite ||
  (download.siteHolders[index] === 0 &&
    !(source.isMetered && isHeldUnmetered(download, index)) &&
    (source.superSeeds ||
      !download.dividesWork ||
      isInShare(download.selfHash, index, download.localDownloaders.values(), ({ isActive }) => isActive)))

/**
 * Returns whether a reliable, unmetered source holds the chunk. A source that super-seeds counts as holding it, because
 * it announces only some of its chunks.
 */
const isHeldUnmetered = ({ sources }: DownloadState, index: number): boolean =>
  sources.some((each) => !each.isMetered && each.isReliedOn && (each.superSeeds || isSet(each.have, index)))

/**
 * Returns a chunk to request a second time: one that the slowest source still owes, if `source` would send it in half
 * the time.
 */
export function endgame(download: DownloadState, source: Source, frameBytes: number): number | undefined {
  if (
    source.isMetered ||
    download.free > 0 ||
    source.requests.size > 0 ||
    download.endgames >= Math.max(1, download.remoteFrames * ENDGAME_SHARE)
  )
    return undefined
  const ownMs = expectedMs(source, frameBytes)
  if (ownMs === undefined) return undefined
  let slowest: Source | undefined
  let slowestMs = 2 * ownMs
  for (const other of download.sources) {
    const otherMs = other === source || other.requests.size === 0 ? undefined : expectedMs(other, frameBytes)
    if (otherMs === undefined || otherMs <= slowestMs) continue
    slowest = other
    slowestMs = otherMs
  }
  if (slowest === undefined) return undefined
  let last: number | undefined
  for (const index of slowest.requests.keys())
    if (download.state[index] === NEEDED && download.due[index] === 1 && isSet(source.have, index))
      last = index
  if (last !== undefined) download.endgames++
  return last
}
