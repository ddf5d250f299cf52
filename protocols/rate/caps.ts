/**
 * The bandwidth caps on bulk data that are in force, each with its token buckets. All peers that a cap names share its
 * rate.
 */
import type { PeerId } from '../ids.ts'
import { type Bucket, bucket, setRate } from './bucket.ts'

/**
 * Stands for everything outside the mesh (BitTorrent clients, web servers), as a peer in bandwidth limits and as a site
 * in the operator's rules. No peer has such an id.
 */
export const OUTSIDE = 'outside'

/**
 * A bandwidth limit that is shared by all bulk data (chunks and guests' memory) sent to, or received from, any of the
 * listed peers.
 */
export type Cap = {
  /**
   * The bandwidth cap's name. A cap replaces an earlier cap of the same name, and takes over the debt of its token
   * buckets.
   */
  readonly name: string
  readonly peers: ReadonlySet<PeerId>
  readonly upBytesPerS: number | undefined
  readonly downBytesPerS: number | undefined
}

export type ActiveCap = {
  readonly cap: Cap
  readonly up: Bucket | undefined
  readonly down: Bucket | undefined
}

/** The burst that a bandwidth cap allows after a pause: 1 % of the 5 s over which the cap has to hold. */
export const CAP_BURST_MS = 50

/**
 * Returns the bandwidth caps in `caps` with their token buckets, to replace `active`. A cap keeps the buckets of the
 * active cap of the same name.
 */
export function replaceCaps(active: readonly ActiveCap[], caps: readonly Cap[], nowMs: number): ActiveCap[] {
  const known = new Map(active.map((each) => [each.cap.name, each]))
  const bucketAt = (old: Bucket | undefined, bytesPerS: number | undefined): Bucket | undefined => {
    if (bytesPerS === undefined) return undefined
    if (old === undefined) return bucket(bytesPerS / 1_000, CAP_BURST_MS)
    setRate(old, bytesPerS / 1_000, nowMs)
    return old
  }
  return caps.map((cap) => ({
    cap,
    up: bucketAt(known.get(cap.name)?.up, cap.upBytesPerS),
    down: bucketAt(known.get(cap.name)?.down, cap.downBytesPerS),
  }))
}

export const upBuckets = (active: readonly ActiveCap[], peer: PeerId): Bucket[] =>
  active.flatMap(({ cap, up }) => (up !== undefined && cap.peers.has(peer) ? [up] : []))

export const downBuckets = (active: readonly ActiveCap[], peer: PeerId): Bucket[] =>
  active.flatMap(({ cap, down }) => (down !== undefined && cap.peers.has(peer) ? [down] : []))
