/** Progress and final report of one download. */
import type { PeerId } from '../../protocols/ids.ts'

/** The progress of a download. Its byte counts never decrease. */
export type Progress = {
  /** The bytes of the image that this peer holds, including zeros and chunks that it held before. */
  readonly doneBytes: number
  readonly totalBytes: number
  /** The uncompressed size of the chunks to fetch. */
  readonly dedupBytes: number
  /** Bytes received for the chunks that were fetched: frames, or fingerprints and blocks. */
  readonly compressedBytes: number
  /** The bytes sent and received on all channels of this download, including manifests. */
  readonly wireBytes: number
  readonly sources: number
}

export type Report = {
  readonly logicalBytes: number
  readonly dedupBytes: number
  readonly compressedBytes: number
  readonly wireBytes: number
  /**
   * The bytes of chunks fetched by blocks that did not have to be sent, because they were in local images or were
   * zeros.
   */
  readonly matchedBytes: number
  /** The bytes received for chunks that this peer already had. */
  readonly duplicateBytes: number
  /** The number of peers that sent chunks. */
  readonly sources: number
  /** `wireBytes` for each peer. */
  readonly links: readonly {
    readonly peer: PeerId
    readonly isSameSite: boolean
    readonly wireBytes: number
  }[]
}

export type Meter = {
  /** Size of the image. */
  readonly totalBytes: number
  /** The uncompressed size of the chunks to fetch. `fetchedBytes` is the part that has been fetched. */
  dedupBytes: number
  fetchedBytes: number
  /** Stored size of the chunks that were fetched. */
  compressedBytes: number
  /** The total size of the received frames. `duplicateBytes` is the part for chunks that this peer already had. */
  receivedBytes: number
  frames: number
  duplicateBytes: number
}

export const startMeter = (totalBytes: number): Meter => ({
  totalBytes,
  dedupBytes: 0,
  fetchedBytes: 0,
  compressedBytes: 0,
  receivedBytes: 0,
  frames: 0,
  duplicateBytes: 0,
})

/**
 * The fields of `Progress` that come from the download's byte counters (`Meter`). The remaining fields come from the
 * channels to its sources.
 */
type Metered = Omit<Progress, 'wireBytes' | 'sources'>

export function progressOf(meter: Meter): Metered {
  const { totalBytes, dedupBytes, fetchedBytes, compressedBytes } = meter
  const left = dedupBytes - fetchedBytes
  return {
    doneBytes: totalBytes - left,
    totalBytes,
    dedupBytes,
    compressedBytes,
  }
}
