/**
 * Which waiting download begins next. Pure. Each lane has slots of its own, so first copies, which may take days, hold up neither
 * replicas nor moves. Inside a lane one slow source cannot take all slots, and the source with the fewest goes first.
 */
import { DOWNLOADS_MAX } from '../../protocols/limits.ts'
import type { DownloadRequest } from './download-requests.ts'

export type Queued = Pick<DownloadRequest, 'isUrgent' | 'lane' | 'sources'>

/** Downloads from one source at once. They share its link, so more would only make each end later. */
const PER_SOURCE = { 'first-copy': 1, replica: 3, other: DOWNLOADS_MAX }

/** @param waiting The oldest first. */
export function nextDownload<T extends Queued>(
  running: readonly Queued[],
  waiting: Iterable<T>,
): T | undefined {
  let best: { readonly request: T; readonly beside: number } | undefined
  for (const request of waiting) {
    // A guest is off until it ends.
    if (request.isUrgent) return request
    const inLane = running.filter(({ lane }) => lane === request.lane)
    const beside = inLane.filter(({ sources }) => sources[0] === request.sources[0]).length
    const hasSlot = inLane.length < DOWNLOADS_MAX && beside < PER_SOURCE[request.lane ?? 'other']
    if (hasSlot && beside < (best?.beside ?? Infinity)) best = { request, beside }
  }
  return best?.request
}
