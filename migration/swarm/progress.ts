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
  readonly bytesPerSecond: number
  readonly etaMs: number | undefined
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
  /** The rate at which uncompressed content arrives, smoothed over a few seconds. */
  bytesPerSecond: number
  readonly startedMs: number
  measuredMs: number
  measuredBytes: number
}

const MEASURE_MS = 500

export const startMeter = (totalBytes: number, nowMs: number): Meter => ({
  totalBytes,
  dedupBytes: 0,
  fetchedBytes: 0,
  compressedBytes: 0,
  receivedBytes: 0,
  frames: 0,
  duplicateBytes: 0,
  bytesPerSecond: 0,
  startedMs: nowMs,
  measuredMs: nowMs,
  measuredBytes: 0,
})

export function measure(meter: Meter, nowMs: number): void {
  const ms = nowMs - meter.measuredMs
  if (ms < MEASURE_MS) return
  const now = ((meter.fetchedBytes - meter.measuredBytes) * 1000) / ms
  meter.bytesPerSecond = meter.bytesPerSecond === 0 ? now : meter.bytesPerSecond * 0.75 + now * 0.25
  meter.measuredMs = nowMs
  meter.measuredBytes = meter.fetchedBytes
}

/**
 * The fields of `Progress` that come from the download's byte counters (`Meter`). The remaining fields come from the
 * channels to its sources.
 */
type Metered = Omit<Progress, 'wireBytes' | 'sources'>

export function progressOf(meter: Meter): Metered {
  const { totalBytes, dedupBytes, fetchedBytes, compressedBytes, bytesPerSecond } = meter
  const left = dedupBytes - fetchedBytes
  return {
    doneBytes: totalBytes - left,
    totalBytes,
    dedupBytes,
    compressedBytes,
    bytesPerSecond,
    etaMs: left === 0 ? 0 : bytesPerSecond > 0 ? (left * 1000) / bytesPerSecond : undefined,
  }
}
