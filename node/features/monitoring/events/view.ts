/** Shows entries of journals as events. */
import type { PeerId } from '../../../../protocols/ids.ts'
import type { JournalEntry } from '../../../../storage/journal.ts'
import { EVENTS, type Row } from '../../../base/events/events.ts'
import type { PeerEvent } from '../../../base/events/recent-events.ts'
import { EVENT_LEVELS, type EventView, type JournalView } from '../../../rpc/views.ts'
import { VM_ID } from '../../../rpc/operations/row.ts'
import type { Context } from '../context.ts'

export function showEvent(context: Context, { id, peer, entry }: PeerEvent): EventView {
  const { self: _, ...journal } = showJournal(context, peer)
  const { atMs, code, kind, params = {}, text } = entry
  const place = rowOf(entry)?.place?.(params as never)
  return {
    id,
    at: new Date(atMs).toISOString(),
    ...journal,
    // A sleeping host writes no events, so the copy of its journal is complete and is shown without an age.
    ...(context.observation.liveness.isAsleep(peer) && { copiedAt: null }),
    ...(place !== undefined && { place }),
    level: levelOf(entry),
    code: code ?? kind,
    subject: subjectOf(context, entry),
    text,
    cause: String(params['why'] ?? ''),
    params: { ...params },
  }
}

const rowOf = ({ code = '' }: JournalEntry): Row<never> | undefined =>
  Object.hasOwn(EVENTS, code) ? EVENTS[code as keyof typeof EVENTS] : undefined

/**
 * Extracts the kind of subject from an event that can have any subject. The text of such an event begins with the name
 * of the request.
 */
const NOUN = /^(vm|image|peer|site|job|token|raft)\b/

function subjectOf({ agreement }: Context, entry: JournalEntry): EventView['subject'] {
  const { kind, params = {}, subject: id, text } = entry
  const row = rowOf(entry)
  const what = VM_ID.test(id) ? 'vm' : (row?.subject ?? kind)
  return {
    kind: what === 'subject' ? (NOUN.exec(text)?.[1] ?? kind) : what,
    name: String(params['name'] ?? agreement.site.state.vms[id]?.name ?? id),
    id,
  }
}

export function levelOf({ level }: JournalEntry): EventView['level'] {
  return EVENT_LEVELS.find((each) => each === level) ?? 'info'
}

export function showJournal(context: Context, peer: PeerId): JournalView {
  const { peers, removed, sites } = context.agreement.mesh.state
  const { peer: self, peerName, siteName } = context.config.identity
  const known = peers[peer] ?? removed?.[peer]
  const copiedMs = context.history.copiedMs(peer)
  return {
    peer: known?.name ?? (peer === self ? peerName : peer.slice(-8)),
    peerId: peer,
    site: sites[known?.site ?? '']?.name ?? (peer === self ? siteName : ''),
    self: peer === self,
    copiedAt: copiedMs === undefined ? null : new Date(copiedMs).toISOString(),
  }
}
