/**
 * Decides which waiting download begins next, without any I/O. Each lane (class of downloads) has its own slots, so the
 * first replicas of VMs, which may take days, hold up neither later replicas nor moves. Within a lane one slow source
 * cannot take all slots, and the source with the fewest running downloads goes first.
 */
import { BACKUP_DOWNLOADS_MAX, DOWNLOADS_MAX } from '../../protocols/limits.ts'
import type { DownloadRequest } from './download-requests.ts'

export type Queued = Pick<DownloadRequest, 'isUrgent' | 'lane' | 'only' | 'reader' | 'sources'>

/**
 * The most concurrent downloads in each lane (first copies, replicas, backups, and all others), in total and from one source.
 * Downloads from one source share its link, so more of them would only make each finish later. VM starts and moves time
 * out when nothing arrives for long, so they run side by side instead of waiting. The schedules of backups limit each site
 * themselves (node/features/backups/backup-turns.ts).
 */
const SLOTS = {
  'first-copy': { all: DOWNLOADS_MAX, perSource: 2 },
  replica: { all: DOWNLOADS_MAX, perSource: 3 },
  backup: { all: BACKUP_DOWNLOADS_MAX, perSource: Infinity },
  other: { all: 4 * DOWNLOADS_MAX, perSource: Infinity },
}

/**
 * Returns the download to start next, or undefined if none has a free slot.
 * @param waiting The waiting downloads, oldest first.
 */
export function nextDownload<T extends Queued>(
  running: readonly Queued[],
  waiting: Iterable<T>,
): T | undefined {
  let best: { readonly request: T; readonly beside: number } | undefined
  for (const request of waiting) {
    // Urgent downloads need no slot, because a guest waits for them. Manifests need none, because they are
    // small.
    if (request.isUrgent || request.reader || request.only === 'manifest') return request
    const slots = SLOTS[request.lane ?? 'other']
    const inLane = running.filter(({ lane }) => lane === request.lane)
    const beside = inLane.filter(({ sources }) => sources[0] === request.sources[0]).length
    const hasSlot = inLane.length < slots.all && beside < slots.perSource
    if (hasSlot && beside < (best?.beside ?? Infinity)) best = { request, beside }
  }
  return best?.request
}
