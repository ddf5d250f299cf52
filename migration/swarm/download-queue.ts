/**
 * Which waiting download begins next. Pure. Each lane has slots of its own, so first copies, which may take days, hold up neither
 * replicas nor moves. Inside a lane one slow source cannot take all slots, and the source with the fewest goes first.
 */
import { DOWNLOADS_MAX } from '../../protocols/limits.ts'
import type { DownloadRequest } from './download-requests.ts'

export type Queued = Pick<DownloadRequest, 'isUrgent' | 'lane' | 'only' | 'sources'>

/**
 * Downloads at once, and those from one source: they share its link, so more would only make each end later. Starts and moves give up when
 * nothing arrives for long, so they rather run side by side than wait.
 */
const SLOTS = {
  'first-copy': { all: DOWNLOADS_MAX, perSource: 2 },
  replica: { all: DOWNLOADS_MAX, perSource: 3 },
  other: { all: 4 * DOWNLOADS_MAX, perSource: Infinity },
}

/** @param waiting The oldest first. */
export function nextDownload<T extends Queued>(
  running: readonly Queued[],
  waiting: Iterable<T>,
): T | undefined {
  let best: { readonly request: T; readonly beside: number } | undefined
  for (const request of waiting) {
    // These need no slot: a guest stays off until an urgent download ends, and a manifest is small.
    if (request.isUrgent || request.only === 'manifest') return request
    const slots = SLOTS[request.lane ?? 'other']
    const inLane = running.filter(({ lane }) => lane === request.lane)
    const beside = inLane.filter(({ sources }) => sources[0] === request.sources[0]).length
    const hasSlot = inLane.length < slots.all && beside < slots.perSource
    if (hasSlot && beside < (best?.beside ?? Infinity)) best = { request, beside }
  }
  return best?.request
}
